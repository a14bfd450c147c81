package bundle

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// Secret is a file that probably should not reach the servers, where every instance of the service
// can read it.
type Secret struct {
	Path string
	Why  string // what the file seems to be, such as "a private key"; never its content
}

// headSize is how much of a file's start is searched for secrets.
const headSize = 16 << 10

type secretPattern struct {
	why     string
	pattern *regexp.Regexp // starts with a literal, which makes the search fast
}

var secretPatterns = sync.OnceValue(func() []secretPattern {
	return []secretPattern{
		{"a private key", regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----(\s|\\[rn])+([A-Za-z0-9+/]{20}|[A-Z][A-Za-z-]+: )`)},
		{"a key of backups or of age", regexp.MustCompile(`AGE-SECRET-KEY-1[0-9A-Z]{58}`)},
		{"a token of tenement", regexp.MustCompile(`ten_[0-9a-f]{12}_[\w-]{43}`)},
		{"an AWS access key", regexp.MustCompile(`AKIA[A-Z2-7]{16}\b`)},
		{"a GitHub token", regexp.MustCompile(`gh[pousr]_[A-Za-z0-9]{36}`)},
		{"a GitHub token", regexp.MustCompile(`github_pat_\w{60}`)},
		{"a Stripe key", regexp.MustCompile(`sk_live_[A-Za-z0-9]{24}`)},
		{"an npm token", regexp.MustCompile(`:_authToken=[\w-]{20}`)},
	}
})

// suspect returns what kind of secret a file seems to be, or "". It skips the directories of
// dependencies: their keys are public test data.
func suspect(file string, head []byte) string {
	for name := range strings.SplitSeq(file, "/") {
		if name == "node_modules" || name == "site-packages" || name == "vendor" {
			return ""
		}
	}
	if bytes.HasPrefix(head, []byte("\xff\xfe")) { // PowerShell writes UTF-16
		head = []byte(typed.Decode(head))
	}
	name, ext := path.Base(file), path.Ext(file)
	switch {
	case len(head) == 0:
		return ""
	case ext == ".env", ext == ".envrc", strings.HasPrefix(name, ".env.") && !slices.Contains([]string{".example", ".sample", ".template", ".dist"}, ext):
		return "a file of environment variables"
	case strings.Contains(name+".", ".tfstate."):
		return "Terraform's state"
	case strings.HasSuffix(strings.TrimSuffix(name, ".json"), ".tfvars"):
		return "Terraform's variables"
	case isPlan(head):
		return "a saved plan, which holds Terraform's state"
	case slices.Contains([]string{".p12", ".pfx", ".jks", ".ppk"}, ext) || name == "master.key":
		return "a private key"
	case slices.Contains([]string{".netrc", ".pgpass", ".git-credentials", ".pypirc"}, name):
		return "a file of passwords"
	case bytes.IndexByte(head, 0) >= 0:
		return ""
	}
	for _, s := range secretPatterns() {
		if s.pattern.Match(head) {
			return s.why
		}
	}
	return ""
}

// isPlan recognizes a saved plan of Terraform under any name: a zip archive whose first file is tfplan.
func isPlan(head []byte) bool {
	const nameAt = 30
	return len(head) > nameAt && bytes.HasPrefix(head, []byte("PK\x03\x04")) && bytes.HasPrefix(head[nameAt:], []byte("tfplan"))
}
