package gossipmock_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
)

// This file contains the service that docs/testing.md tests with mocks and on real nodes.

var (
	price   = gossip.NewKey("price", gossip.JSON[int](), nil)
	reserve = calls.NewMethod("reserve", gossip.JSON[string](), gossip.JSON[bool](), nil)
	sold    = events.NewTopic("sold", gossip.JSON[string](), nil)

	errTooFast     = errors.New("too many requests")
	errUnavailable = errors.New("item is unavailable")
)

type shop struct {
	node interface {
		members.Lister
		calls.Client
		events.Publisher
	}
	prices  interface{ Get(item string) (int, bool) } // a *gossip.View[int]
	limiter interface{ Allow(tenant string) bool }    // a *ratelimit.Limiter
	sales   interface{ Add(n uint64) }                // a *counter.Counter
}

// A server is a shop with its node.
type server struct {
	shop
	*grapevine.Node
}

func start(ctx context.Context, cfg grapevine.Config) (*server, error) {
	cfg.Cluster, cfg.WaitReady = "shop", true
	cfg.Setup = func(node *grapevine.Node) error {
		return reserve.Handle(node, func(context.Context, calls.Caller, string) (bool, error) { return true, nil })
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	prices, errPrices := price.View(node.Gossip, nil)
	limiter, errLimiter := ratelimit.New(node.Gossip, "buy", 10, time.Minute)
	sales, errSales := counter.New(node.Gossip, "sales")
	if err := errors.Join(errPrices, errLimiter, errSales); err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return &server{shop{node: node, prices: prices, limiter: limiter, sales: sales}, node}, nil
}

// buy reserves an item on the member that owns it, and announces the sale.
func (s *shop) buy(ctx context.Context, customer, item string) error {
	if !s.limiter.Allow(customer) {
		return errTooFast
	}
	amount, ok := s.prices.Get(item)
	if !ok {
		return errUnavailable
	}
	for _, owner := range members.Owners(s.node.Members(), item, 2, nil) {
		switch ok, err := reserve.Call(ctx, s.node, owner.NodeID, item); {
		case ok:
			s.sales.Add(uint64(amount))
			return sold.Publish(ctx, s.node, item)
		case err == nil:
			return errUnavailable
		case calls.MayHaveRun(err):
			return err
		}
	}
	return errUnavailable
}

func TestBuy(t *testing.T) {
	ctrl := gossipmock.NewController(t)
	node, prices := gossipmock.NewMockNode(ctrl), gossipmock.NewMockView[int](ctrl)
	limiter, sales := gossipmock.NewMockLimiter(ctrl), gossipmock.NewMockCounter(ctrl)

	limiter.EXPECT().Allow("ann").Return(true)
	prices.EXPECT().Get("tea").Return(3, true)
	node.EXPECT().Members().Return([]members.Member{{NodeID: 7}})
	node.EXPECT().Call(gomock.Any(), gossip.NodeID(7), "reserve", []byte(`"tea"`)).Return([]byte("true"), nil)
	sales.EXPECT().Add(uint64(3))
	node.EXPECT().Publish(gomock.Any(), "sold", []byte(`"tea"`), gomock.Any())

	s := &shop{node: node, prices: prices, limiter: limiter, sales: sales}
	if err := s.buy(t.Context(), "ann", "tea"); err != nil {
		t.Error(err)
	}
}

func TestBuyTooFast(t *testing.T) {
	limiter := gossipmock.NewMockLimiter(gossipmock.NewController(t))
	limiter.EXPECT().Allow("ann").Return(false)
	if err := (&shop{limiter: limiter}).buy(t.Context(), "ann", "tea"); !errors.Is(err, errTooFast) {
		t.Errorf("buy() = %v, want %v", err, errTooFast)
	}
}

func TestBuyDoesNotRepeatACallThatMayHaveRun(t *testing.T) {
	ctrl := gossipmock.NewController(t)
	node, prices, limiter := gossipmock.NewMockNode(ctrl), gossipmock.NewMockView[int](ctrl), gossipmock.NewMockLimiter(ctrl)
	limiter.EXPECT().Allow("ann").Return(true)
	prices.EXPECT().Get("tea").Return(3, true)
	node.EXPECT().Members().Return([]members.Member{{NodeID: 7}, {NodeID: 8}})
	node.EXPECT().Call(gomock.Any(), gomock.Any(), "reserve", gomock.Any()).
		Return(nil, &calls.Error{MayHaveRun: true, Err: context.DeadlineExceeded})

	s := &shop{node: node, prices: prices, limiter: limiter}
	if err := s.buy(t.Context(), "ann", "tea"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("buy() = %v, want the error of the call", err)
	}
}

func TestBuyOnRealNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := grapevine.Config{Host: gossiptest.NetworkHost(t, nil)}
		a, errA := start(t.Context(), cfg)
		b, errB := start(t.Context(), cfg)
		if err := errors.Join(errA, errB); err != nil {
			t.Fatal(err)
		}
		sales, err := sold.Subscribe(t.Context(), b, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(price.For("tea").Put(t.Context(), a, 3, nil), a.buy(t.Context(), "ann", "tea")); err != nil {
			t.Fatal(err)
		}
		for e := range sales {
			if item, err := e.Value(); item != "tea" {
				t.Errorf("the other node receives %q, %v, want tea", item, err)
			}
			break
		}
	})
}

// TestHandlerAndSubscription runs the receiving side of a service on a mock.
func TestHandlerAndSubscription(t *testing.T) {
	node := gossipmock.NewMockNode(gossipmock.NewController(t))
	var handler calls.Handler
	node.EXPECT().Handle("reserve", gomock.Any(), gomock.Any()).
		DoAndReturn(func(_ string, h calls.Handler, _ *calls.Options) error { handler = h; return nil })
	err := reserve.Handle(node, func(_ context.Context, _ calls.Caller, item string) (bool, error) { return item == "tea", nil })
	if err != nil {
		t.Fatal(err)
	}
	if got, err := handler(t.Context(), calls.Caller{NodeID: 7}, []byte(`"tea"`)); string(got) != "true" {
		t.Errorf("the handler returns %q, %v, want true", got, err)
	}

	e := events.MakeEvent(7, []byte(`"tea"`))
	if e.Position, err = sold.Position(events.For(gossiptest.StartNode(t, nil, grapevine.Config{}).Gossip)); err != nil {
		t.Fatal(err)
	}
	node.EXPECT().Subscribe(gomock.Any(), "sold", nil).Return(slices.Values([]events.Event[[]byte]{e}), nil)
	sales, err := sold.Subscribe(t.Context(), node, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := slices.Collect(sales); len(got) != 1 || got[0].Position.IsZero() {
		t.Errorf("got the events %v, want one with a position", got)
	}
}
