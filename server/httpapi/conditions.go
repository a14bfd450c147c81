package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// The headers on which a change depends.
const (
	ifMatchHeader   = "If-Match"
	noneMatchHeader = "If-None-Match"
	keyHeader       = api.HeaderKey
)

// matchParam is for changes of what there is.
func matchParam() []param {
	return []param{{name: ifMatchHeader, in: inHeader, kind: kindETag, about: `change only this revision, as "N"; "0" creates only; * changes only what exists`}}
}

// createParams is for a PUT that may create the object.
func createParams() []param {
	return append(matchParam(),
		param{name: noneMatchHeader, in: inHeader, kind: kindEnum, enum: []string{"*"}, about: "create only, and change nothing that exists"},
		param{name: keyHeader, in: inHeader, kind: kindKey, about: "of a request that creates only: made again under the same key, it answers with what it has created"})
}

// keyParam is for a request whose body says whether it creates.
func keyParam() []param {
	return []param{{name: keyHeader, in: inHeader, kind: kindKey, about: "of what is created only, by an if_match of 0: made again under the same key, it answers with what it has created"}}
}

// ignoredConditions returns an error for each condition of a request that its endpoint would
// ignore: the request would overwrite what the client means to protect.
func ignoredConditions(r *http.Request, known args) (errs api.FieldErrors) {
	refuse := func(name, want string) {
		if got := r.Header.Get(name); got != "" && !known.has(name) {
			errs = append(errs, api.FieldError{Field: name, Got: clip(got), Want: want})
		}
	}
	refuse(ifMatchHeader, "no such header: this endpoint has no revision to compare")
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return errs // whatever is answered harms nobody
	}
	refuse(noneMatchHeader, "no such header: this endpoint creates nothing by name")
	refuse(keyHeader, "no such header: this endpoint creates nothing by name")
	if !known.has(ifMatchHeader) { // beside which it is to be ignored
		refuse("If-Unmodified-Since", "If-Match with the revision instead: a second is too long a time to tell changes apart")
	}
	return errs
}

// parseETag reads the value of If-Match. A bare number is taken too; weak tags and lists
// are not.
func parseETag(s string) (revision uint64, wildcard, ok bool) {
	if s == "*" {
		return 0, true, true
	}
	revision, err := strconv.ParseUint(unquoted(s), 10, 64)
	return revision, false, err == nil
}

func unquoted(s string) string {
	if n := len(s); n >= 2 && s[0] == '"' && s[n-1] == '"' {
		return s[1 : n-1]
	}
	return s
}

const (
	maxKey  = 64
	wantKey = "1 to 64 of A-Z a-z 0-9 _ -, such as a UUID"
)

func validKey(s string) bool {
	s = unquoted(s)
	return s != "" && len(s) <= maxKey && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '_' && r != '-'
	})
}

// createKey returns the key of a request that creates only; "" if it has none.
func (a args) createKey() string { return unquoted(a[keyHeader]) }

// ifMatch returns the revision that a change requires: 0 if the object must not exist, nil if any
// will do. Current is the object's revision, 0 if it does not exist. With a key the leader decides
// whether the same request has made the object: this node may not know yet.
func (a args) ifMatch(current uint64, exists bool) (*uint64, error) {
	revision, wildcard, _ := parseETag(a[ifMatchHeader]) // checked
	matches, creates := a.has(ifMatchHeader), a.has(noneMatchHeader)
	absent := !wildcard && revision == 0 // what If-Match asks for, if it is there
	switch {
	case a.has(keyHeader) && !creates && (!matches || !absent):
		return nil, &api.FieldError{Field: keyHeader, Got: a.createKey(), Want: "If-None-Match: * beside it: it is for requests that create only"}
	case a.has(keyHeader) && absent:
		return new(uint64), nil
	case creates && exists:
		return nil, api.Errorf(api.CodeStaleRevision, "If-None-Match: it exists already, at revision %d", current)
	case !matches && !creates:
		return nil, nil
	case !matches:
		return new(uint64), nil
	}
	if wildcard {
		revision = current
	}
	if !exists && (wildcard || revision != 0) {
		return nil, api.Errorf(api.CodeStaleRevision, "If-Match: there is no such object, so it has no revision %s", a[ifMatchHeader])
	}
	if revision != current {
		return nil, api.Errorf(api.CodeStaleRevision, "If-Match: the current revision is %d, not %s", current, a[ifMatchHeader])
	}
	return &revision, nil
}
