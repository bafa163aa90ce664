# The image of a service in pool.yaml and compose.yaml. The image bucket-relay has no shell and no other program,
# so a worker adds bucket-relay to an image of its own. The program is static, and runs on any base image.
ARG BASE=debian:stable-slim
FROM $BASE
COPY --from=bucket-relay /bucket-relay /usr/local/bin/bucket-relay
