# The image of the daemon, and with more in its context that of the demo's containers: static
# binaries, nothing to pull. `make image` and deploy/demo-compose.sh make the context.
FROM scratch
# Directories too: a new named volume takes over owner and content of the place
# where it is mounted first, so these must belong to the user.
COPY --chown=65532:65532 root/ /
ENV BUCKET_RELAY_DATA_DIR=/data
# This user has no CAP_LEASE, so a file that another user writes in place must be unchanged for a minute.
# See "When a file is ready" in deploy/manual/services.md.
USER 65532:65532
ENTRYPOINT ["/bucket-relay"]
CMD ["start", "--config", "/etc/bucket-relay/node.yaml"]
