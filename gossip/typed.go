package gossip

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

// KeyOptions configures [NewKey]. nil is the zero value.
type KeyOptions struct {
	TTL     time.Duration // of each value that Set writes; 0: for ever
	MaxSize int           // bytes of an encoded value; 0: limited by Limits.Value only
}

// Key is a key with values of type T. It is declared once, usually as a package variable, and works
// with any node:
//
//	var Load = gossip.NewKey("load", gossip.JSON[float64](), &gossip.KeyOptions{TTL: time.Minute})
//
//	err := Load.For("7").Set(g, 0.7)
//
// A Key is an immutable value, safe for concurrent use.
type Key[T any] struct {
	name   string
	suffix string // the argument of the For that made the key
	codec  Codec[T]
	opts   KeyOptions
}

// NewKey returns a Key with that name. It checks nothing: each use of a wrongly declared Key
// returns an error.
func NewKey[T any](name string, codec Codec[T], opts *KeyOptions) Key[T] {
	k := Key[T]{name: name, codec: codec}
	if opts != nil {
		k.opts = *opts
	}
	return k
}

// For returns a key of the family of k. [MakeKey] joins the name of k and suffix.
//
// A family includes the families within it: [Key.All] and [Key.WatchFamily] of k also yield what
// k.For("eu").For("7") has written, with the suffix "eu:7". A colon in a suffix does the same. To keep
// two families apart, give them different names, and escape colons as MakeKey says.
func (k Key[T]) For(suffix string) Key[T] {
	k.name, k.suffix = MakeKey(k.name, suffix), suffix
	return k
}

// Suffix returns the suffix for which [Key.For] makes key, such as "7" for "load:7" if k is "load".
// ok is false if key is not in the family of k.
func (k Key[T]) Suffix(key string) (suffix string, ok bool) {
	if suffix, ok = strings.CutPrefix(key, k.name+separator); !ok {
		return "", false
	}
	return suffix, true
}

// String returns the key as used by [Gossip.GetInfo] and others.
func (k Key[T]) String() string { return k.name }

// check returns what is wrong with the declaration of k, for a use with g.
func (k Key[T]) check(g *Gossip) error {
	switch {
	case k.codec.Encode == nil || k.codec.Decode == nil:
		return fmt.Errorf("%w: incomplete Codec", ErrConfig)
	case k.opts.TTL < 0:
		return fmt.Errorf("%w: negative TTL %v", ErrConfig, k.opts.TTL)
	case k.opts.MaxSize < 0:
		return fmt.Errorf("%w: negative MaxSize %d", ErrConfig, k.opts.MaxSize)
	}
	return g.checkInfo(k.name, 0)
}

func (k Key[T]) checkSize(size int) error {
	if k.opts.MaxSize > 0 && size > k.opts.MaxSize {
		return fmt.Errorf("%w: %d bytes exceed MaxSize (%d)", ErrTooLarge, size, k.opts.MaxSize)
	}
	return nil
}

// Set writes v under k with the TTL of k, as [Gossip.AddInfo] does. The error is as that of AddInfo,
// or wraps ErrConfig if k is declared wrongly. It is an [*EncodeError] if the codec fails, or if v
// takes more than MaxSize bytes.
func (k Key[T]) Set(g *Gossip, v T) error { return k.SetWithTTL(g, v, k.opts.TTL) }

// SetWithTTL is like Set with another TTL than that of k. A ttl of 0 means for ever.
func (k Key[T]) SetWithTTL(g *Gossip, v T, ttl time.Duration) error {
	val, err := k.encode(g, v)
	if err != nil {
		return err
	}
	return g.AddInfo(k.name, val, ttl)
}

// SetAt is like SetWithTTL for a value that has a version of its own, as [Gossip.AddInfoAt] is like
// AddInfo: it replaces older versions only.
func (k Key[T]) SetAt(g *Gossip, v T, at time.Time, ttl time.Duration) error {
	val, err := k.encode(g, v)
	if err != nil {
		return err
	}
	return g.AddInfoAt(k.name, val, at, ttl)
}

// encode returns the bytes of v. Its errors are those of Set.
func (k Key[T]) encode(g *Gossip, v T) ([]byte, error) {
	if err := k.check(g); err != nil {
		return nil, fmt.Errorf("set %s: %w", quoted(k.name), err)
	}
	val, err := k.codec.Encode(v)
	if err == nil {
		err = k.checkSize(len(val))
	}
	if err != nil {
		return nil, &EncodeError{k.name, g.GetNodeID(), err}
	}
	return val, nil
}

// Value returns the value under k. The error wraps ErrNotFound if there is none, or ErrConfig or
// ErrBadKey if k is declared wrongly. It is a [*DecodeError] if the value does not decode. Like
// GetInfo, Value never blocks.
func (k Key[T]) Value(g *Gossip) (v T, err error) {
	if err := k.check(g); err != nil {
		return v, fmt.Errorf("get value of %s: %w", quoted(k.name), err)
	}
	info, ok := g.info(k.name)
	if !ok {
		return v, notFound(k.name)
	}
	return k.decode(k.name, info)
}

// WaitFor returns the value under k as soon as predicate accepts it, as [Gossip.WaitFor] does; a nil
// predicate accepts any. It skips values that do not decode. The error is as that of Gossip.WaitFor. It also
// wraps a [*DecodeError] if the last value did not decode, or ErrConfig if k is declared wrongly.
func (k Key[T]) WaitFor(ctx context.Context, g *Gossip, predicate func(T) bool) (v T, err error) {
	if err := k.check(g); err != nil {
		return v, fmt.Errorf("wait for value of %s: %w", quoted(k.name), err)
	}
	var bad error
	_, err = g.WaitFor(ctx, k.name, func(info Info) bool {
		var got T
		if got, bad = k.decode(k.name, info); bad != nil || predicate != nil && !predicate(got) {
			return false
		}
		v = got
		return true
	})
	if err != nil && bad != nil {
		err = fmt.Errorf("%w: %w", err, bad)
	}
	return v, err
}

// decode returns the value in info, which was found under key.
func (k Key[T]) decode(key string, info Info) (T, error) {
	var v T
	err := k.checkSize(len(info.Value))
	if err == nil {
		err = tasks.Guard(func() (err error) { // a peer's value must not end this program
			v, err = k.codec.Decode(info.Value)
			return err
		})
	}
	if err != nil {
		var none T
		return none, &DecodeError{key, info.NodeID, err}
	}
	return v, nil
}

// Delete deletes the info under k, as [Gossip.DeleteInfo] does. The error is as that of DeleteInfo,
// or wraps ErrConfig if k is declared wrongly.
func (k Key[T]) Delete(g *Gossip) error {
	if err := k.check(g); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(k.name), err)
	}
	return g.DeleteInfo(k.name)
}

// SetAll writes any number of values of the family of k, as [Gossip.AddInfos] does: each under the key that
// [Key.For] makes of its suffix, with its Value, Stamp and TTL. So values may come from [Key.All]. If you
// change such a value, clear its Stamp, or it may lose to the old one. The TTL of k does not count: a value
// without one lives for ever.
//
// SetAll refuses each value that has an Err. It returns the errors of AddInfos, which may wrap an
// [*EncodeError] or the Err of the first refused value.
func (k Key[T]) SetAll(ctx context.Context, g *Gossip, values iter.Seq2[string, KeyInfo[T]]) error {
	b := new(bulk)
	for suffix, v := range values {
		member := k.For(suffix)
		val, err := []byte(nil), v.Err
		if err == nil { // otherwise, there is no value to encode
			val, err = member.encode(g, v.Value)
		}
		if err != nil {
			b.size++
			b.refused(err)
			continue
		}
		v.Info.Value = val
		if err := g.addToBulk(ctx, b, member.name, v.Info); err != nil {
			return err
		}
	}
	return g.finishBulk(ctx, b)
}

// Codec encodes and decodes values. Any number of goroutines may call both functions at the same
// time. Encode returns a new slice each time, and Decode copies what it keeps of its argument.
type Codec[T any] struct {
	Encode func(T) ([]byte, error) // its error is in an EncodeError
	Decode func([]byte) (T, error) // its error is in a DecodeError, and so is a panic
}

// JSON returns the codec of package encoding/json for T.
func JSON[T any]() Codec[T] {
	return Codec[T]{
		Encode: func(v T) ([]byte, error) { return json.Marshal(v) },
		Decode: func(b []byte) (v T, err error) {
			err = json.Unmarshal(b, &v)
			return v, err
		},
	}
}

// Proto returns the codec for a generated message, such as *gossippb.NodeDescriptor. Equal messages
// have equal bytes.
func Proto[T proto.Message]() Codec[T] {
	return Codec[T]{
		Encode: func(v T) ([]byte, error) {
			return proto.MarshalOptions{Deterministic: true}.Marshal(v)
		},
		Decode: func(b []byte) (T, error) {
			var none T
			v := none.ProtoReflect().New().Interface().(T)
			return v, proto.Unmarshal(b, v)
		},
	}
}

// EncodeError says that a value was not written, because it does not encode.
type EncodeError struct {
	Key    string // the key of the value
	NodeID NodeID // this node
	Err    error  // the codec's error, or one that wraps ErrTooLarge
}

// Error names the key and this node.
func (e *EncodeError) Error() string {
	return fmt.Sprintf("encode %s on node %d: %v", quoted(e.Key), e.NodeID, e.Err)
}

// Unwrap returns Err.
func (e *EncodeError) Unwrap() error { return e.Err }

// DecodeError says that the value under a key does not decode to the type of the key.
// [Gossip.GetInfo] still returns the bytes.
type DecodeError struct {
	Key    string // the key of the value
	NodeID NodeID // the node that wrote it
	Err    error  // the codec's error, or one that wraps ErrTooLarge
}

// Error names the key and the node that wrote the value.
func (e *DecodeError) Error() string {
	return fmt.Sprintf("decode %s written by node %d: %v", quoted(e.Key), e.NodeID, e.Err)
}

// Unwrap returns Err.
func (e *DecodeError) Unwrap() error { return e.Err }

// KeyInfo is an [Info] with its value decoded.
type KeyInfo[T any] struct {
	Info
	Value T     // zero if Err is set
	Err   error // nil, or a *DecodeError: Info.Value has the bytes
}

// All yields the live infos of the family of k by suffix: those under the keys that [Key.For] makes
// of k, in key order, as they were when the iteration began. It does not include k itself. An info
// that does not decode, for example because a newer program wrote it, has Err set, and the
// iteration goes on. Like [Gossip.Infos], All never blocks.
func (k Key[T]) All(g *Gossip) iter.Seq2[string, KeyInfo[T]] {
	return func(yield func(string, KeyInfo[T]) bool) {
		bad := k.check(g)
		for key, info := range g.Infos(k.name + separator) {
			ki := KeyInfo[T]{Info: info}
			if bad == nil {
				ki.Value, ki.Err = k.decode(key, info)
			} else {
				ki.Err = &DecodeError{key, info.NodeID, bad}
			}
			if suffix, _ := k.Suffix(key); !yield(suffix, ki) {
				return
			}
		}
	}
}

// KeyEvent is an [Event] with its value decoded.
type KeyEvent[T any] struct {
	Event
	Suffix string // for which Key.For made the key; "" if it did not
	Value  T      // zero if the info is gone, or if Err is set
	Err    error  // nil, or a *DecodeError: Event.Info has the bytes
}

// Watch watches k alone, as [Gossip.Watch] does. A value that does not decode is an event with Err set, and
// does not end the iteration. WatchOptions.Prefix has no effect. The error may also wrap ErrBadKey.
func (k Key[T]) Watch(ctx context.Context, g *Gossip, opts *WatchOptions) (iter.Seq[KeyEvent[T]], error) {
	return k.watch(ctx, g, keymatch.Exact(k.name), opts)
}

// WatchFamily is like Watch for all keys that [Key.For] makes of k. It does not include k itself.
func (k Key[T]) WatchFamily(
	ctx context.Context, g *Gossip, opts *WatchOptions,
) (iter.Seq[KeyEvent[T]], error) {
	return k.watch(ctx, g, keymatch.Prefix(k.name+separator), opts)
}

func (k Key[T]) watch(
	ctx context.Context, g *Gossip, p keymatch.Pattern, options *WatchOptions,
) (iter.Seq[KeyEvent[T]], error) {
	text, _ := p.LiteralPrefix()
	opts, err := options.check()
	if err == nil {
		err = k.check(g)
	}
	var w *watch
	if err == nil {
		w, err = g.watchPattern(p, text, opts)
	}
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(text), err)
	}
	events := iterate(ctx, w, w.tryNext)
	return func(yield func(KeyEvent[T]) bool) {
		for e := range events {
			ke := KeyEvent[T]{Event: e, Suffix: k.suffix}
			if suffix, ok := k.Suffix(e.Key); ok {
				ke.Suffix = suffix
			}
			if !e.Kind.gone() && e.Kind != Replayed {
				ke.Value, ke.Err = k.decode(e.Key, e.Info)
			}
			if !yield(ke) {
				return
			}
		}
	}, nil
}
