package persist

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestReadNodeID(t *testing.T) {
	for _, tt := range []struct {
		first, second    string // "" if absent
		broken           string
		want             uint64
		writes, warnings int
	}{
		{},
		{first: "5", second: "5", want: 5},
		{first: "5", want: 5, writes: 1},
		{second: "5", want: 5, writes: 1},
		{first: "5", second: "6", want: 5, writes: 1},
		{first: "0", second: "5", want: 5, writes: 1, warnings: 1},
		{first: "99999999999999999999", second: "5", want: 5, writes: 1, warnings: 1},
		{first: "5", second: "6", broken: nodeIDKey},
		{first: "5", second: "6", broken: nodeIDCopy},
	} {
		t.Run(fmt.Sprintf("%s,%s,%s", tt.first, tt.second, tt.broken), func(t *testing.T) {
			withNode(t, func(n *fakeNode) {
				for key, value := range map[string]string{nodeIDKey: tt.first, nodeIDCopy: tt.second} {
					if value != "" {
						n.set(key, value)
					}
				}
				n.setBroken("get "+tt.broken, true)
				id, err := n.Incarnation.readNodeID(n.t.Context())
				wantEqual(n, "ID", id, tt.want)
				wantEqual(n, "failed", errors.Is(err, errDisk), tt.broken != "")
				wantEqual(n, "writes", n.puts[nodeIDCopy], tt.writes)
				wantEqual(n, "warnings", n.logged("damaged value"), tt.warnings)
			})
		})
	}
}

func TestNodeIDIsWrittenOnceIfKept(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		withNode(t, func(n *fakeNode) {
			n.cfg.KeepNodeID = keeps
			n.Incarnation.Persist(1)
			n.pass(0)
			n.Incarnation.Persist(2)
			n.pass(0)
			n.Incarnation.writeFinal(false)
			n.pass(0)
			wantEqual(n, "the ID was written once", n.puts[nodeIDKey] == 1, keeps)
			wantEqual(n, "writes of the incarnation", n.puts[incarnationKey], 2)
			wantEqual(n, "calls of ErrChanged", n.errorsChanged, 0)
			wantEqual(n, "lines in the log", n.logged("\n"), 0)
		})
	}
}

func TestOnlyLatestIncarnationIsReported(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.putTime = time.Second
		for i := range uint64(3) {
			n.Incarnation.Persist(i + 1)
		}
		n.pass(time.Minute)
		wantEqual(n, "reported", fmt.Sprint(n.persisted), "[3]")
		wantEqual(n, "stored", n.value(incarnationKey), "3")
		wantEqual(n, "writes", n.puts[incarnationKey], 2)
	})
}

func TestIncarnationWaitsForEveryKey(t *testing.T) {
	for _, key := range []string{nodeIDKey, nodeIDCopy, incarnationKey} {
		withNode(t, func(n *fakeNode) {
			n.cfg.KeepNodeID = true
			n.setBroken("put "+key, true)
			n.Incarnation.Persist(1)
			n.pass(0)
			wantEqual(n, "reported while "+key+" fails", len(n.persisted), 0)
			wantEqual(n, "Err", n.Err(), errDisk)
			wantEqual(n, "calls of ErrChanged", n.errorsChanged, 1)

			n.setBroken("put "+key, false)
			n.pass(time.Second)
			wantEqual(n, "reported", len(n.persisted), 1)
			wantEqual(n, "calls of ErrChanged after the retry", n.errorsChanged, 2)
			wantEqual(n, "lines about the recovery", n.logged("store recovered"), 1)
		})
	}
}

func TestStoreHasNotRecoveredWhileAnyPartFails(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.setBroken("put "+peersKey, true)
		n.setBroken("put "+incarnationKey, true)
		n.link("a")
		n.Incarnation.Persist(1)
		n.pass(firstPeersWrite)
		n.setBroken("put "+incarnationKey, false)
		n.pass(20 * time.Second)
		wantEqual(n, "reported", len(n.persisted), 1)
		wantEqual(n, "lines about the recovery", n.logged("store recovered"), 0)
	})
}

func TestFinalWriteOfNodeID(t *testing.T) {
	for _, tt := range []struct {
		isDuplicate, fails bool
		want               string
		wantErr            error
	}{
		{want: "7"},
		{isDuplicate: true},
		{fails: true, wantErr: errDisk},
	} {
		withNode(t, func(n *fakeNode) {
			n.cfg.KeepNodeID = true
			n.setBroken("put "+nodeIDKey, true)
			n.Incarnation.Persist(1)
			n.pass(0)
			n.setBroken("put "+nodeIDKey, tt.fails)
			n.Incarnation.writeFinal(tt.isDuplicate)
			n.pass(0)
			wantEqual(n, "stored ID", n.value(nodeIDKey), tt.want)
			wantEqual(n, "ReportFinal", n.Incarnation.ReportFinal(), tt.wantErr)
			wantEqual(n, "the last write was counted as an error", n.cfg.Errors.Load() > 1, tt.fails)
		})
	}
}

func TestFailedReplacementOfNodeIDIsCounted(t *testing.T) {
	for _, fails := range []bool{false, true} {
		withNode(t, func(n *fakeNode) {
			n.setBroken("put "+nodeIDKey, fails)
			n.Incarnation.ReplaceNodeID(8)
			n.pass(0)
			wantEqual(n, "counted", n.cfg.Errors.Load() == 1, fails)
		})
	}
}

func TestIncarnationWithoutStoreIsReported(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.cfg.Store = nil
		n.Incarnation.Persist(1)
		n.pass(0)
		wantEqual(n, "reported", len(n.persisted), 1)
	})
}
