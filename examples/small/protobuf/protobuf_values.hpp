// Encodes every generated protobuf message as a string.
#pragma once
#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/message_lite.h>
#include <lockstep/base/values.hpp>

template <std::derived_from<google::protobuf::MessageLite> Message>
struct lockstep::value_as<Message> {
  static std::string to(const Message& message) {
    std::string bytes;
    {  // the streams complete `bytes` when they end
      google::protobuf::io::StringOutputStream stream(&bytes);
      google::protobuf::io::CodedOutputStream coded(&stream);
      coded.SetSerializationDeterministic(true);  // sorts map fields
      if (!message.SerializePartialToCodedStream(&coded)) throw std::length_error("a message exceeds 2 GiB");
    }
    return bytes;
  }
  static Message from(const std::string& bytes) {
    Message message;
    if (!message.ParseFromString(bytes)) throw std::invalid_argument("invalid " + std::string(message.GetTypeName()));
    return message;
  }
};
