"""The messages of flagd's sync.proto, with the fields that tests use.

flagd's provider has the same classes, but installing it on a new Python needs a Rust compiler. The end-to-end tests
run that provider.
"""

from google.protobuf import message_factory, struct_pb2, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

_SCHEMA = """
name: "sync.proto"
syntax: "proto3"
dependency: "google/protobuf/struct.proto"
message_type {
  name: "SyncFlagsRequest"
  field { name: "provider_id" number: 1 type: TYPE_STRING }
  field { name: "selector" number: 2 type: TYPE_STRING }
}
message_type {
  name: "SyncFlagsResponse"
  field { name: "flag_configuration" number: 1 type: TYPE_STRING }
}
message_type {
  name: "GetMetadataResponse"
  field { name: "metadata" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Struct" }
}
"""
_CLASSES = message_factory.GetMessages([text_format.Parse(_SCHEMA, FileDescriptorProto())], struct_pb2.DESCRIPTOR.pool)

SyncFlagsRequest = _CLASSES["SyncFlagsRequest"]
SyncFlagsResponse = _CLASSES["SyncFlagsResponse"]
GetMetadataResponse = _CLASSES["GetMetadataResponse"]
