package grpctransport_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestMethodPathMustBeCanonical checks that a call without the leading slash never becomes a link. An interceptor
// that selects the gossip service by its path would not check such a call.
func TestMethodPathMustBeCanonical(t *testing.T) {
	shared, _ := register(t, nil, nil)
	for name, n := range map[string]*grpctransport.Transport{"shared": shared, "dedicated": listen(t, nil)} {
		go func() { // closes any link, so that a call that is wrongly accepted ends with another status
			for l, err := n.Accept(); err == nil; l, err = n.Accept() {
				l.Close()
			}
		}()
		cc := client(t, n.Addr().String())
		path := strings.TrimPrefix(gossipgrpc.Gossip_Connect_FullMethodName, "/")
		s, err := cc.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, path)
		if err == nil {
			err = s.RecvMsg(new(gossippb.Response))
		}
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("%s server, %s: error %v, want UNIMPLEMENTED", name, path, err)
		}
		path = strings.TrimPrefix(gossipgrpc.Gossip_Gossip_FullMethodName, "/")
		err = cc.Invoke(t.Context(), path, new(gossippb.Request), new(gossippb.Response))
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("%s server, %s: error %v, want UNIMPLEMENTED", name, path, err)
		}
	}
}
