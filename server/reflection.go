package server

import (
	"path"
	"strings"
	"sync"

	"google.golang.org/grpc/reflection"
	reflectv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// registerReflection adds gRPC's reflection services, by which clients such as grpcurl list the methods.
func registerReflection(g reflection.GRPCServer) {
	opts := reflection.ServerOptions{Services: g, DescriptorResolver: protoFiles{}}
	reflectv1.RegisterServerReflectionServer(g, reflection.NewServerV1(opts))
	reflectv1alpha.RegisterServerReflectionServer(g, reflection.NewServer(opts))
}

// protoFiles finds the descriptors of messages and services. etcd's files import each other by their paths, but are registered
// by their base names. So protoFiles has copies in which the imports match.
type protoFiles struct{}

// fixedProtoFiles builds the copies at the first request.
var fixedProtoFiles = sync.OnceValue(func() protodesc.Resolver {
	set := new(descriptorpb.FileDescriptorSet)
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		d := protodesc.ToFileDescriptorProto(f)
		for i, dep := range d.Dependency {
			if strings.HasPrefix(dep, "etcd/api/") {
				d.Dependency[i] = path.Base(dep)
			}
		}
		set.File = append(set.File, d)
		return true
	})
	files, err := protodesc.NewFiles(set)
	if err != nil {
		return protoregistry.GlobalFiles // some imports are missing there
	}
	return files
})

// FindFileByPath implements protodesc.Resolver.
func (protoFiles) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	return fixedProtoFiles().FindFileByPath(path)
}

// FindDescriptorByName implements protodesc.Resolver.
func (protoFiles) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	return fixedProtoFiles().FindDescriptorByName(name)
}
