# Writes the server's packages and the Mac's client to a folder. Run it in the root of the checkout:
#
#   docker build -f clusterd/packaging/Dockerfile --output ~/packages .
#
#   --build-arg ARCH=arm64   architecture of the server; by default amd64, also on Apple silicon
#   --build-arg JOBS=1       number of compiler jobs; by default one for each 2.5 GiB of memory
#   --target linux           leave out the Mac's client

# The oldest Rust that Cargo.toml allows, on Debian 12, as in the release workflow.
# The compiler runs natively and cross-compiles, because emulation is several times slower.
FROM --platform=$BUILDPLATFORM rust:1.100-bookworm AS build-linux
ENV CARGO_INCREMENTAL=0
WORKDIR /src
ARG ARCH=amd64
# Before the sources, so that a new commit reuses the installed tools.
COPY tests/setup/deps tests/setup/
RUN tests/setup/deps packages && tests/setup/deps macos
COPY . .
ARG JOBS
RUN make packages

# Continues the first stage, so that the builds don't compete for memory, and one SHA256SUMS lists all files.
FROM build-linux AS build-all
ARG JOBS
RUN make macos

FROM scratch AS linux
COPY --from=build-linux /src/target/packages/ /

FROM scratch AS all
COPY --from=build-all /src/target/packages/ /
