package gossip

import "testing"

func TestObstacle(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*readiness) // applied to the facts of a node that has caught up from a ready peer
		want   obstacle
	}{
		{"caught up from a ready peer", func(*readiness) {}, noObstacle},
		{"the only node", func(r *readiness) { r.hasLink = false }, noObstacle},
		{"bootstrapped without its seeds", func(r *readiness) { r.lacksSeeds, r.hasPartialSeeds = true, true }, noObstacle},
		{"bootstrapped without dropped entries", func(r *readiness) { r.hasLink, r.isStranded = false, true }, noObstacle},

		{"nothing has happened", func(r *readiness) { *r = readiness{} }, starting},
		{"incarnation not persisted", func(r *readiness) { r.isStarted = false }, starting},

		{"lowest limit", func(r *readiness) { r.isTooSmall = true }, tooSmall},
		{"lowest limit, and full", func(r *readiness) { r.isTooSmall, r.lacksRoom = true, true }, tooSmall},
		{"full", func(r *readiness) { r.lacksRoom = true }, noRoom},
		{"full, and alone", func(r *readiness) { r.lacksRoom, r.hasLink, r.isCaughtUp = true, false, false }, noRoom},
		{"full, and oversized entries", func(r *readiness) { r.lacksRoom, r.awaitsWithheld = true, true }, noRoom},
		{"room again, but alone", func(r *readiness) { r.lacksRoom, r.isStranded, r.hasLink = true, true, false }, noLink},
		{"room again, but only a leaf as peer", func(r *readiness) { r.lacksRoom, r.isStranded = true, true }, noLink},
		{"oversized entries", func(r *readiness) { r.awaitsWithheld = true }, withheldEntries},
		{"oversized entries, and alone", func(r *readiness) { r.awaitsWithheld, r.hasLink = true, false }, withheldEntries},

		{"no seed answers", func(r *readiness) { *r = readiness{isStarted: true, lacksSeeds: true} }, noLink},
		{"caught up by timeout", func(r *readiness) { r.isConfirmed, r.hasLink = false, false }, noLink},
		{"only link lost", func(r *readiness) { *r = readiness{isStarted: true, isInterrupted: true} }, lostPeer},
		{"one link lost", func(r *readiness) { r.isConfirmed, r.isInterrupted, r.lacksSeeds = false, true, true }, lostPeer},
		{"a seed is down", func(r *readiness) { r.isConfirmed, r.lacksSeeds, r.hasPartialSeeds = false, true, true }, missingSeeds},
		{"a resolver fails", func(r *readiness) { r.isConfirmed, r.hasPartialSeeds = false, true }, partialSeeds},

		{"data is arriving", func(r *readiness) {
			*r = readiness{isStarted: true, hasLink: true, lacksSeeds: true, hasPartialSeeds: true}
		}, catchingUp},
		{"republishing from disk", func(r *readiness) { r.isCaughtUp, r.isRepublishing = false, true }, republishing},
		{"republishing alone", func(r *readiness) { r.isCaughtUp, r.isRepublishing, r.hasLink = false, true, false }, republishing},
		{"new cluster is settling", func(r *readiness) { r.isConfirmed = false }, catchingUp},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := readiness{isStarted: true, hasLink: true, isCaughtUp: true, isConfirmed: true}
			tt.change(&r)
			if got := r.obstacle(); got != tt.want {
				t.Errorf("%+v.obstacle() = %d, want %d", r, got, tt.want)
			}
		})
	}
}
