# Builds the image of the daemon or of the demo from static binaries, without pulling anything.
# `make image` and deploy/demo-compose.sh prepare the build context.
FROM scratch
# The directories must belong to the user too, because a new named volume inherits the owner
# of the directory where it is first mounted.
COPY --chown=65532:65532 root/ /
ENV BUCKET_RELAY_DATA_DIR=/data
# The node uses these directories only with a volume, or if a derived image has put files there.
ENV BUCKET_RELAY_VOLUMES=/inbox:/outbox
# This user has no CAP_LEASE, so a file that another user writes in place must be unchanged for a minute.
# See "When a file is ready" in deploy/manual/reference/outboxes.md.
USER 65532:65532
ENTRYPOINT ["/bucket-relay"]
CMD ["start", "--config", "/etc/bucket-relay/node.yaml"]
