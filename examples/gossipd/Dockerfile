# Build from the repository root: docker build -t gossipd -f examples/gossipd/Dockerfile .
# If there is no .git directory, pass the version explicitly: --build-arg VERSION=v1.2.3
FROM golang:1.27 AS build
ENV CGO_ENABLED=0
WORKDIR /src
COPY . .
ARG VERSION
RUN go build -C examples/gossipd ${VERSION:+-buildvcs=false -ldflags=-X=main.release=$VERSION} -o /gossipd . && mkdir /data

FROM gcr.io/distroless/static:nonroot
COPY --from=build /gossipd /gossipd
COPY --from=build --chown=nonroot:nonroot /data /data
ENTRYPOINT ["/gossipd"]
