package alerts

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// warnings says which of a receiver's settings have no effect. A service may be created later, so
// its absence is no error.
func (r receiver) warnings(v *state.View) (all []string) {
	for _, name := range r.Services {
		if _, ok := v.Service(name); !ok {
			all = append(all, "there is no service "+name+": correct the name, unless the service is yet to come")
		}
	}
	for _, kind := range r.Kinds {
		if len(r.Services) > 0 && !kind.OfService() {
			all = append(all, fmt.Sprintf("it never gets %s, which is about no service: give that kind a receiver without services", kind))
		}
	}
	for _, d := range r.Overruled {
		if names := memberNames(v, d.Files); len(names) > 0 {
			all = append(all, "the tenement.toml of "+strings.Join(names, ", ")+" declares it differently, and the last file to be read wins: make them the same")
		}
	}
	return all
}

// notesOf tells the history what has become of the receivers.
func notesOf(before, after []receiver) (notes []state.Note) {
	for _, r := range after {
		if i, ok := find(before, r.Name); !ok {
			notes = append(notes, state.Note{Kind: "created", Text: fmt.Sprintf("receiver %s, of type %s", r.Name, r.Type)})
		} else if text := changes(&before[i].Receiver, &r.Receiver); text != "" {
			notes = append(notes, state.Note{Kind: "changed", Text: "receiver " + r.Name + " has " + text})
		}
	}
	for _, r := range before {
		if _, ok := find(after, r.Name); !ok {
			notes = append(notes, state.Note{Kind: "removed", Text: "receiver " + r.Name})
		}
	}
	return notes
}

// changes names what differs, without secrets or addresses.
func changes(was, is *api.Receiver) string {
	var all []string
	note := func(differs bool, text string) {
		if differs {
			all = append(all, text)
		}
	}
	value := func(name string, a, b any) { note(a != b, fmt.Sprintf("%s = %v instead of %v", name, b, a)) }
	value("type", was.Type, is.Type)
	note(was.Secrets.URL != is.Secrets.URL, "another URL")
	note(was.Secrets.Password != is.Secrets.Password, "another password")
	note(was.From != is.From, "another sender")
	note(!slices.Equal(was.To, is.To), "other addresses")
	note(!slices.Equal(was.Kinds, is.Kinds), "other kinds of alerts")
	note(!slices.Equal(was.Services, is.Services), "other services")
	value("after", *was.After, *is.After)
	value("repeat", was.Repeat, is.Repeat)
	value("allow_private", was.AllowPrivate, is.AllowPrivate)
	note(was.CA != is.CA, "other roots to trust")
	note(was.Source != is.Source && is.Source == api.SourceFile, "a file as its owner now")
	note(was.Source != is.Source && is.Source != api.SourceFile, "no file as its owner any more")
	return strings.Join(all, ", ")
}
