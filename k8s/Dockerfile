# syntax=docker/dockerfile:1
# The two services, with the names that k8s/base uses, and the command. From the root of the repository:
#
#   docker build -f k8s/Dockerfile --target planner -t switchyard-planner:dev .
#   docker build -f k8s/Dockerfile --target executor -t switchyard-executor:dev .
#   docker build -f k8s/Dockerfile --target command -t switchyard:dev .

# The same Debian release as the final images below, so that the C library matches.
FROM rust:1.95.0-slim-bookworm AS build
WORKDIR /src
# This file sets the version. If it matches the image above, nothing is downloaded.
COPY rust-toolchain.toml .
# make builds the executor's allocator.
RUN apt-get update && apt-get install --yes --no-install-recommends make && rm -rf /var/lib/apt/lists/*
RUN rustup toolchain install
COPY . .
# The build folder is gone after this step, so the programs are copied out of it.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --package switchyard-planner --package switchyard-executor --package switchyard-cli \
    && install -D --target-directory=/out target/dist/switchyard-planner target/dist/switchyard-executor target/dist/switchyard

# For Include Dependencies: the same helm that the tests use, built from its pinned module. go.sum has the checksums of all
# downloads, and the build fails if one differs.
FROM golang:1.26-bookworm AS helm
WORKDIR /src
COPY k8s/helm .
ENV GOCACHE=/go/cache
RUN --mount=type=cache,target=/go/pkg/mod \
    --mount=type=cache,target=/go/cache \
    CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /out/helm helm.sh/helm/v4/cmd/helm

# CI systems run their jobs with a shell in the image.
FROM debian:bookworm-slim AS command
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates git && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 65532 --create-home switchyard
COPY --from=build /out/switchyard /usr/local/bin/switchyard
COPY --from=helm /out/helm /usr/local/bin/helm
USER 65532
WORKDIR /home/switchyard
ENTRYPOINT ["/usr/local/bin/switchyard"]

# A C library, certificate authorities, and no shell.
FROM gcr.io/distroless/cc-debian12:nonroot AS planner
COPY --from=build /out/switchyard-planner /usr/local/bin/switchyard-planner
# A number, so that Kubernetes can verify that it is not root.
USER 65532:65532
EXPOSE 7001
ENTRYPOINT ["/usr/local/bin/switchyard-planner"]

FROM gcr.io/distroless/cc-debian12:nonroot AS executor
COPY --from=build /out/switchyard-executor /usr/local/bin/switchyard-executor
COPY --from=helm /out/helm /usr/local/bin/helm
USER 65532:65532
EXPOSE 7002
ENTRYPOINT ["/usr/local/bin/switchyard-executor"]
