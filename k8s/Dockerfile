# The command, and the two services. Nothing is compiled here: .ci/images gives this file a context with a folder of static programs
# for each architecture. From the root of the repository, this makes switchyard:dev and the two images that k8s/base names:
#
#   .ci/dist && .ci/images

# With glibc, since GitHub runs its own node in a job's container. It must have apt-get.
ARG COMMAND_BASE=docker.io/library/debian:bookworm-slim
# Certificate authorities and /tmp, but no shell and no C library.
ARG SERVICE_BASE=gcr.io/distroless/static-debian12:nonroot

# A container for CI jobs. It has no USER, since actions/checkout writes to folders that belong to GitHub's runner.
FROM ${COMMAND_BASE} AS command
# git is for checkouts and kustomize's remote bases, curl and jq are for the GitHub Action, and libstdc++ is for node.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl git jq libstdc++6 \
    && rm -rf /var/lib/apt/lists/*
ARG TARGETARCH
COPY ${TARGETARCH}/helm ${TARGETARCH}/kustomize ${TARGETARCH}/sops /usr/local/bin/
COPY ${TARGETARCH}/switchyard ${TARGETARCH}/entrypoint /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/entrypoint"]

# The layers that both services share.
FROM ${SERVICE_BASE} AS service
ARG TARGETARCH
# The planner renders charts with helm, and the executor installs the charts that a model registry names.
COPY ${TARGETARCH}/helm /usr/local/bin/
# A number, so that Kubernetes can verify that it is not root.
USER 65532:65532

FROM service AS planner
ARG TARGETARCH
COPY ${TARGETARCH}/switchyard-planner /usr/local/bin/
EXPOSE 7001
ENTRYPOINT ["/usr/local/bin/switchyard-planner"]

FROM service AS executor
ARG TARGETARCH
COPY ${TARGETARCH}/switchyard-executor /usr/local/bin/
EXPOSE 7002
ENTRYPOINT ["/usr/local/bin/switchyard-executor"]
