package grpctransport

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip"  // registers gzip, which a shared server may use to compress messages
	_ "google.golang.org/grpc/encoding/proto" // registers the codec for messages other than frames
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// This file contains all uses of gRPC and protobuf APIs that are experimental or reserved for message
// implementations: pooled buffers, forced codecs and fast-path methods.

// requestType and responseType are empty, read-only messages that identify which message type a frame contains.
var (
	requestType  = (*gossippb.Request)(nil).ProtoReflect()
	responseType = (*gossippb.Response)(nil).ProtoReflect()
)

// frame is a proto.Message that stores only its encoded bytes, and decodes them lazily if an interceptor inspects
// its fields. This package's codec transfers the bytes without copying; any other protobuf codec copies them once.
// A frame is not safe for concurrent use.
type frame struct {
	// Message is requestType or responseType. It supplies the descriptor and the methods that frame does not
	// override.
	protoreflect.Message
	bytes   []byte
	held    mem.Buffer           // the pooled buffer that backs bytes; nil unless the frame was received
	decoded protoreflect.Message // cached result of decodedMessage; nil until a field is accessed
}

func (f *frame) set(bytes []byte) { f.bytes, f.held, f.decoded = bytes, nil, nil }

// hold sets the contents of f to b and takes ownership of b, which the next Reset frees.
func (f *frame) hold(b mem.Buffer) {
	f.Reset()
	f.bytes, f.held = b.ReadOnlyData(), b
}

// Reset clears f and returns its buffer to the pool. proto.Unmarshal calls this method if it exists, and would
// otherwise clear the message by reflection.
func (f *frame) Reset() {
	if f.held != nil {
		f.held.Free()
	}
	f.set(nil)
}

// decodedMessage returns the decoded message, for interceptors that inspect its fields.
func (f *frame) decodedMessage() protoreflect.Message {
	if f.decoded == nil {
		f.decoded = f.decode()
	}
	return f.decoded
}

// decode decodes the bytes of f. It returns an empty message if they are malformed; the node that receives the
// frame reports that error.
func (f *frame) decode() protoreflect.Message {
	m := f.New()
	if proto.Unmarshal(f.bytes, m.Interface()) != nil {
		return f.Message
	}
	return m
}

func (f *frame) ProtoReflect() protoreflect.Message { return f }

func (f *frame) Interface() protoreflect.ProtoMessage { return f }

func (f *frame) ProtoMethods() *protoiface.Methods { return &frameMethods }

func (f *frame) IsValid() bool { return true }

func (f *frame) Has(d protoreflect.FieldDescriptor) bool { return f.decodedMessage().Has(d) }

func (f *frame) Get(d protoreflect.FieldDescriptor) protoreflect.Value {
	return f.decodedMessage().Get(d)
}

func (f *frame) GetUnknown() protoreflect.RawFields { return f.decodedMessage().GetUnknown() }

func (f *frame) Range(yield func(protoreflect.FieldDescriptor, protoreflect.Value) bool) {
	f.decodedMessage().Range(yield)
}

func (f *frame) WhichOneof(d protoreflect.OneofDescriptor) protoreflect.FieldDescriptor {
	return f.decodedMessage().WhichOneof(d)
}

// String decodes f without caching the result, because gRPC's trace pages call String from other goroutines.
func (f *frame) String() string { return fmt.Sprint(f.decode().Interface()) }

// frameMethods are the fast-path methods that the protobuf library calls instead of using reflection. They only
// copy bytes.
var frameMethods = protoiface.Methods{
	Flags: protoiface.SupportMarshalDeterministic | protoiface.SupportUnmarshalDiscardUnknown,
	Size: func(in protoiface.SizeInput) protoiface.SizeOutput {
		return protoiface.SizeOutput{Size: len(in.Message.(*frame).bytes)}
	},
	Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
		// in.Buf belongs to a pool, so append to it instead of returning the frame's own bytes.
		return protoiface.MarshalOutput{Buf: append(in.Buf, in.Message.(*frame).bytes...)}, nil
	},
	Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		return protoiface.UnmarshalOutput{Flags: protoiface.UnmarshalInitialized}, in.Message.(*frame).UnmarshalVT(in.Buf)
	},
	CheckInitialized: func(protoiface.CheckInitializedInput) (protoiface.CheckInitializedOutput, error) {
		return protoiface.CheckInitializedOutput{}, nil
	},
}

// MarshalVT and the other VT methods exist for vtprotobuf's codec, which a shared server may use instead of the
// standard one. That codec rejects messages without these methods.
func (f *frame) MarshalVT() ([]byte, error) { return f.bytes, nil }

// UnmarshalVT copies b, because gRPC reuses that memory as soon as the call returns.
func (f *frame) UnmarshalVT(b []byte) error {
	f.hold(mem.Copy(b, mem.DefaultBufferPool()))
	return nil
}

func (f *frame) SizeVT() int { return len(f.bytes) }

func (f *frame) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(f.bytes):], f.bytes), nil
}

// codec is a gRPC codec that transfers frames without copying, and delegates all other messages to the registered
// protobuf codec. It is named "proto" because the bytes on the wire are ordinary protobuf.
type codec struct{}

var _ encoding.CodecV2 = codec{}

func (codec) Name() string { return "proto" }

// Marshal returns a frame's bytes without copying them. gRPC retains the bytes until they are written.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	f, ok := v.(*frame)
	if !ok {
		return registered(c.Name()).Marshal(v)
	}
	return mem.BufferSlice{mem.SliceBuffer(f.bytes)}, nil
}

// Unmarshal stores the received bytes in v. If v is a frame and the bytes are in a single buffer, the frame refers
// to that buffer without copying. Several buffers are first concatenated into one from the pool.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	f, ok := v.(*frame)
	if !ok {
		return registered(c.Name()).Unmarshal(data, v)
	}
	f.hold(data.MaterializeToBuffer(mem.DefaultBufferPool()))
	return nil
}

// registered returns the codec that is registered under name. GetCodecV2 does not find codecs that implement the
// older interface, such as vtprotobuf's, so registered falls back to GetCodec.
func registered(name string) encoding.CodecV2 {
	if c := encoding.GetCodecV2(name); c != nil {
		return c
	}
	return codecV1{encoding.GetCodec(name)}
}

// codecV1 adapts an encoding.Codec to the encoding.CodecV2 interface.
type codecV1 struct{ encoding.Codec }

func (c codecV1) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.Codec.Marshal(v)
	if err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.SliceBuffer(b)}, nil
}

func (c codecV1) Unmarshal(data mem.BufferSlice, v any) error {
	return c.Codec.Unmarshal(data.Materialize(), v)
}
