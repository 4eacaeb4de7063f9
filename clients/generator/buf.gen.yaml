# The plugins are the tools that go.mod pins. They are not in the client's own module, whose users would then need them too.
version: v2
plugins:
  - local: [go, tool, protoc-gen-go]
    out: go
    opt: module=switchyard.dev/switchyard
  - local: [go, tool, protoc-gen-go-grpc]
    out: go
    opt: module=switchyard.dev/switchyard
