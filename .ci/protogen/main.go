// Protogen compiles a .proto file and writes the generated Go code next to it. It does not need protoc: the
// compiler is a Go library, and the plugins are tools listed in tools.mod. Run it in the module root, because the
// path of the file is embedded in the generated code:
//
//	go run -modfile=tools.mod ./.ci/protogen gossip/gossippb/gossip.proto
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"os/exec"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("protogen: ")
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{}, SourceInfoMode: protocompile.SourceInfoStandard}
	file := try(compiler.Compile(context.Background(), os.Args[1]))[0]
	// Plugins expect dependencies before the file that imports them. The imported files have no imports of their
	// own.
	var files []*descriptorpb.FileDescriptorProto
	for i := range file.Imports().Len() {
		files = append(files, protoutil.ProtoFromFileDescriptor(file.Imports().Get(i)))
	}
	files = append(files, protoutil.ProtoFromFileDescriptor(file))
	for tool, parameter := range map[string]string{
		"protoc-gen-go":         "paths=source_relative",
		"protoc-gen-go-vtproto": "paths=source_relative,features=marshal+unmarshal+size",
		"protoc-gen-go-grpc":    "paths=source_relative",
	} {
		log.SetPrefix("protogen: run " + tool + ": ")
		generate(tool, &pluginpb.CodeGeneratorRequest{
			FileToGenerate: os.Args[1:],
			Parameter:      &parameter,
			ProtoFile:      files,
		})
	}
}

func try[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// generate runs the protoc plugin tool on request and writes the files that it returns.
func generate(tool string, request *pluginpb.CodeGeneratorRequest) {
	cmd := exec.Command("go", "tool", "-modfile=tools.mod", tool)
	cmd.Stdin = bytes.NewReader(try(proto.Marshal(request)))
	cmd.Stderr = os.Stderr
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(try(cmd.Output()), &response); err != nil || response.Error != nil {
		log.Fatal(err, response.GetError())
	}
	for _, file := range response.File {
		if err := os.WriteFile(file.GetName(), []byte(file.GetContent()), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}
