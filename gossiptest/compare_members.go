package gossiptest

import (
	"reflect"
	"sync"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// memberOptions returns the options that compare members and protobuf messages. Only members and descriptors that differ
// get a survey, because it takes much longer than the comparison itself.
func memberOptions() gocmp.Option {
	isSame := func(a, b members.Member) bool {
		a.Since = b.Since
		return a == b
	}
	differ := func(a, b members.Member) bool { return !isSame(a, b) }
	needsNoSurvey := func(p gocmp.Path) bool { return !needsSurvey(p) }
	outsideSurvey := func(p gocmp.Path) bool { return stepOf[*survey](p) < 0 } // samples must not be transformed

	return gocmp.Options{
		gocmp.FilterPath(outsideSurvey, gocmp.Options{
			gocmp.FilterValues(isSame, gocmp.Transformer("Member", makeComparedMember)),
			gocmp.FilterValues(differ, gocmp.Transformer("Member", surveyMember)),
			gocmp.FilterPath(needsSurvey, gocmp.Transformer("Descriptor", surveyDescriptor)),
			gocmp.FilterPath(visitDescriptors, gocmp.Transformer("Message", (*comparedDescriptor).content)),
			gocmp.FilterPath(needsNoSurvey, protocmp.Transform()),
		}),
		surveyOptions(),
	}
}

// comparedMember holds the fields of a members.Member that InfoOptions compares.
type comparedMember struct {
	Survey             *survey // nil if the members are the same
	NodeID             gossip.NodeID
	Name, Zone         string
	Network, Address   string
	State              members.State
	DialOnly, Draining bool
	Meta               []byte // a Member without an ID has no Descriptor
	Descriptor         *gossip.NodeDescriptor
}

func makeComparedMember(m members.Member) *comparedMember {
	return &comparedMember{nil, m.NodeID, m.Name, m.Zone, m.Network, m.Address, m.State, m.DialOnly, m.Draining, m.Meta(), m.Descriptor()}
}

func surveyMember(m members.Member) *comparedMember {
	compared := makeComparedMember(m)
	compared.Survey = &survey{plan: memberPlan(), subject: reflect.ValueOf(m)}
	return compared
}

// memberPlan returns the plan for members. The times are too far apart for a tolerant comparer to equate them.
var memberPlan = sync.OnceValue(func() *surveyPlan {
	a := members.Member{NodeID: 1, Name: "a", Zone: "a", Network: "tcp", Address: "192.0.2.1:1", State: members.StateAlive,
		Since: time.Unix(1, 0)}
	b := members.Member{NodeID: 1 << 30, Name: "other", Zone: "other", Network: "unix", Address: "other:65535", State: members.StateLeft,
		Since: time.Unix(1<<30, 0), DialOnly: true, Draining: true}
	return newSurveyPlan(a, b)
})

// clearMembers clears the named fields of two members. If one member is a literal, it also removes
// the descriptors, because a literal cannot have one.
func clearMembers(a, b *comparedMember, fields []string) {
	hasLiteral := a.Descriptor.GetNodeId() == 0 || b.Descriptor.GetNodeId() == 0
	for _, m := range []*comparedMember{a, b} {
		clearFields(m, fields)
		if hasLiteral {
			m.Descriptor = nil
		} else {
			clearRepeated(m.Descriptor, fields)
		}
	}
}

// clearRepeated removes from d what the named fields of a Member repeat.
func clearRepeated(d *gossip.NodeDescriptor, fields []string) {
	for _, name := range fields {
		switch name {
		case "NodeID":
			d.NodeId = 1 // not 0, which marks a literal
		case "Name", "DialOnly", "Draining":
			clearFields(d, []string{name})
		case "Network", "Address":
			if d.Address == nil {
				d.Address = new(gossippb.UnresolvedAddr)
			}
			clearFields(d.Address, []string{name})
		case "Zone":
			// The zone consists of all tiers up to the one with that name.
			rest := new(gossippb.Locality)
			for _, tier := range d.GetLocality().GetTiers() {
				rest.Tiers = append(rest.Tiers, tier)
				if tier.GetKey() == syskeys.ZoneTier {
					rest.Tiers = nil
				}
			}
			d.Locality = rest
		}
	}
}

// clearFields sets the named fields of the struct to which p points to their zero values. It skips unknown names.
func clearFields(p any, fields []string) {
	for _, name := range fields {
		if field := reflect.ValueOf(p).Elem().FieldByName(name); field.IsValid() {
			field.SetZero()
		}
	}
}

// needsSurvey reports whether p refers to two different descriptors that have had no survey yet.
func needsSurvey(p gocmp.Path) bool {
	vx, vy := p.Last().Values()
	x, y := descriptorIn(vx), descriptorIn(vy)
	return x != nil && y != nil && stepOf[*comparedDescriptor](p) < 0 && !proto.Equal(x, y)
}

// descriptorIn returns the descriptor that v is or points to, or nil. Like protocmp, it looks through an interface.
func descriptorIn(v reflect.Value) *gossip.NodeDescriptor {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if !v.IsValid() || !v.CanInterface() {
		return nil
	}
	switch v.Type() {
	case reflect.TypeFor[*gossip.NodeDescriptor]():
		return v.Interface().(*gossip.NodeDescriptor)
	case reflect.TypeFor[gossip.NodeDescriptor]():
		d := new(gossip.NodeDescriptor)
		reflect.ValueOf(d).Elem().Set(v)
		return d
	}
	return nil
}

// comparedDescriptor holds a descriptor during its survey.
//
// go-cmp must not reach the descriptor through a struct field or a map key, because a filter that lists the fields to compare
// would hide that step, and with it every difference. A comparedDescriptor is therefore the only element of an array, which
// go-cmp visits twice; see trialResult. The first visit gets the survey, and the visit that counts gets the descriptor.
type comparedDescriptor struct {
	survey  *survey
	message proto.Message // a copy of the descriptor
	visits  int
}

func surveyDescriptor(v any) [1]*comparedDescriptor {
	d := descriptorIn(reflect.ValueOf(v))
	return [1]*comparedDescriptor{{survey: &survey{plan: descriptorPlan(), subject: reflect.ValueOf(d).Elem()}, message: proto.Clone(d)}}
}

// Equal applies only if a test has filtered InfoOptions so that c is not transformed.
func (c *comparedDescriptor) Equal(d *comparedDescriptor) bool {
	return proto.Equal(c.message, d.message)
}

// content returns what the current visit compares. The result is an interface so that options for *gossip.NodeDescriptor, which
// have had their turn, do not apply again.
func (c *comparedDescriptor) content() any {
	if c.visits == 1 {
		return c.survey
	}
	return c.message
}

// visitDescriptors reports whether p refers to a pair of type *comparedDescriptor. If so, it counts the visit, and clears the
// fields that the survey has found to be ignored.
func visitDescriptors(p gocmp.Path) bool {
	vx, vy := p.Last().Values()
	if p.Last().Type() == reflect.TypeFor[[1]*comparedDescriptor]() {
		// go-cmp may have compared one of the arrays before, to check that the transformation is deterministic.
		for _, v := range []reflect.Value{vx, vy} {
			v.Index(0).Interface().(*comparedDescriptor).visits = 0
		}
	}
	if p.Last().Type() != reflect.TypeFor[*comparedDescriptor]() || !vx.IsValid() || !vy.IsValid() {
		return false
	}
	x, y := vx.Interface().(*comparedDescriptor), vy.Interface().(*comparedDescriptor)
	for _, c := range []*comparedDescriptor{x, y} {
		c.visits++
		clearFields(c.message, x.survey.ignored())
	}
	return true
}

// descriptorPlan is like memberPlan. No field of a sample is nil or empty, because a test's comparer may not expect that.
var descriptorPlan = sync.OnceValue(func() *surveyPlan {
	sample := func(n uint64, text string) any {
		flag := n > 1
		return gossip.NodeDescriptor{
			NodeId: n, Capabilities: n, MaxBytes: n, MaxBytesSource: uint32(n), Build: text, Name: text, Meta: []byte(text),
			Forgets: flag, DialOnly: flag, Draining: flag,
			Address:  &gossippb.UnresolvedAddr{Network: text, Address: text + ":1"},
			Attrs:    &gossippb.Attributes{Attrs: []string{text}},
			Locality: &gossippb.Locality{Tiers: []*gossippb.Tier{{Key: text, Value: text}}},
			Hubs:     []*gossippb.Hub{{NodeId: n, Incarnation: n}},
		}
	}
	return newSurveyPlan(sample(1, "a"), sample(1<<30, "other"))
})
