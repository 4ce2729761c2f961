package events

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// This file maps the name of a topic to the form that it has in keys and positions. The rest of the package uses that form.
//
// A key is that of an event only if its topic is a plain name. Any other key is the application's, and so is listed, included
// in backups, and deleted with the application's keys. A name that is not plain is therefore replaced by an alias that is. The
// alias ends with a hash, because every plain name is already a topic, so no encoding could be reversible.
//
// An alias is itself a plain name, so two names can have the same keys: an ordinary name such as
// "tenant/7/engineering-planning" looks just like an alias. Neither can move to other keys, because stored events and saved
// positions refer to these. Instead, a head says which of the two names its stream belongs to, and subscribers ignore the
// streams of the other.

const (
	aliasHash  = 15 // bytes of the name's SHA-256 hash, which take 20 characters
	aliasStart = 43 // bytes of the name, which let an operator recognize the topic
)

// keyTopic validates the name of a topic, and returns it if it is plain. Otherwise it returns the alias: the start of
// the name with '_' for each character that is not plain, a slash, and the hash in the URL alphabet of base64.
func keyTopic(name string) (string, error) {
	switch {
	case syskeys.IsTopic(name):
		return name, nil
	case name == "" || len(name) > MaxTopicName:
		return "", fmt.Errorf("%w: %d bytes, want 1 to MaxTopicName (%d)", ErrBadTopic, len(name), MaxTopicName)
	}
	alias := make([]byte, 0, syskeys.MaxTopic)
	for i, c := range name {
		if c == '%' || c == '+' || c == '~' {
			c = '_'
		} else if !syskeys.IsTopicChar(c) {
			return "", fmt.Errorf("%w: %q is not allowed; pass names from outside through url.QueryEscape", ErrBadTopic, c)
		}
		if i < aliasStart {
			alias = append(alias, byte(c))
		}
	}
	sum := sha256.Sum256([]byte(name))
	return string(base64.RawURLEncoding.AppendEncode(append(alias, '/'), sum[:aliasHash])), nil
}

// A nameForm tells apart the two names that have the same topic in keys. Heads store its values.
type nameForm byte

const (
	anyForm   nameForm = 0 // the topic cannot be an alias, or the head has version 1 or 2
	plainForm nameForm = 1 // the topic is the name, and looks like an alias
	aliasForm nameForm = 2 // the topic is the alias of the name
)

// formOf returns the form of a name, given the result of keyTopic.
func formOf(name, topic string) nameForm {
	slash := len(topic) - base64.RawURLEncoding.EncodedLen(aliasHash) - 1
	switch {
	case name != topic:
		return aliasForm
	case slash > 0 && topic[slash] == '/':
		return plainForm
	}
	return anyForm
}

// belongsTo reports whether the subscribers of a name with the given form follow the stream of h.
func (h head) belongsTo(form nameForm) bool { return h.form == anyForm || h.form == form }

// A topicID identifies the name of a topic.
type topicID struct {
	topic string // as it appears in keys
	form  nameForm
}

// other returns the ID of the other name with the same keys. For anyForm, it returns an ID that no name has.
func (id topicID) other() topicID {
	if id.form == aliasForm {
		return topicID{id.topic, plainForm}
	}
	return topicID{id.topic, aliasForm}
}
