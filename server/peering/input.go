package peering

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
)

// The type of an input decides how it travels. An [api.Ref] fills {ref} of the route, and a string
// fills {id}. The types of this file use the URL or a header too. Any other type is a JSON body.

// Named is a snapshot or a directory of an instance.
type Named struct {
	Ref  api.Ref
	Name string
}

// Removal names a node to take out of the cluster.
type Removal struct {
	Node  string
	Force bool
}

// Upload is a snapshot of the state, of any size. Its body can be sent only once.
type Upload struct {
	Body  io.Reader
	Force bool
}

// OwnAddress is the caller's peer address.
type OwnAddress string

// padding makes a probe and its answer larger.
type padding string

const headerPadding = "Tenement-Padding"

// maxBody bounds a JSON body. A batch of writes is the largest one.
const maxBody = consensus.MaxForwardedBytes*4 + 1<<20

// newRequest returns the request that carries an input.
func (r route[In]) newRequest(ctx context.Context, in In) (*http.Request, error) {
	fill := func(wildcard, value string) string {
		return strings.Replace(r.path, wildcard, url.PathEscape(value), 1)
	}
	path, header := r.path, http.Header{}
	var body io.Reader
	var force bool
	switch in := any(in).(type) {
	case Empty:
	case api.Ref:
		path = fill("{ref}", in.String())
	case upgrade:
		path, header = fill("{ref}", in.ref.String()), in.header.Clone()
	case Named:
		path = fill("{ref}", in.Ref.String()) + "?name=" + url.QueryEscape(in.Name)
	case string:
		path = fill("{id}", in)
	case Removal:
		path, force = fill("{id}", in.Node), in.Force
	case Upload:
		body, force = in.Body, in.Force
	case OwnAddress:
		path += "?at=" + url.QueryEscape(string(in))
	case padding:
		if in != "" {
			header.Set(headerPadding, string(in))
		}
	default:
		text, err := json.Marshal(in)
		if err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(text)
	}
	if force {
		path += "?force=1"
	}
	req, err := http.NewRequestWithContext(ctx, r.method, "https://peer"+path, body)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	req.Header = header
	return req, setActor(req)
}

// readInput is the inverse of newRequest. In points to the input.
func readInput(w http.ResponseWriter, r *http.Request, in any) (err error) {
	query := func(key string) string { return r.URL.Query().Get(key) }
	switch in := in.(type) {
	case *Empty:
	case *api.Ref:
		*in, err = api.ParseRef(r.PathValue("ref"))
	case *upgrade:
		in.request = r
		in.ref, err = api.ParseRef(r.PathValue("ref"))
	case *Named:
		in.Name = query("name")
		in.Ref, err = api.ParseRef(r.PathValue("ref"))
	case *string:
		*in = r.PathValue("id")
	case *Removal:
		*in = Removal{r.PathValue("id"), query("force") != ""}
	case *Upload:
		*in = Upload{r.Body, query("force") != ""}
	case *OwnAddress:
		if _, _, err := net.SplitHostPort(query("at")); err == nil { // older servers send none
			*in = OwnAddress(query("at"))
		}
	case *padding:
		*in = padding(r.Header.Get(headerPadding))
	default:
		err = json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(in)
		if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
			return api.Errorf(api.CodeTooLarge, "read request: %w", err)
		} else if err != nil {
			return api.Errorf(api.CodeInvalid, "read request: %w", err)
		}
	}
	return err
}
