package image

import (
	"cmp"
	"math"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/sys/user"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// mostScriptBytes bounds what is read of an entrypoint.
const mostScriptBytes = 256 << 10

func pattern(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

const (
	inCode   = `(?m)^[^#\n]*?`
	userWord = `["']?(\$?\{?\w[\w.-]{0,63}\}?)` // a name, or one variable
)

var (
	// drop matches a command by which a script goes on as another user. Its group is that user.
	drop = pattern(inCode + `(?:\b(?:gosu|su-exec|setuidgid) +|--reuid[= ]|--userspec[= ])` + userWord)
	// dropAsRoot is the same for the commands that only root may give.
	dropAsRoot = pattern(inCode + `(?:^|[\s;(&|])(?:su|runuser)(?: +(?:-[lmpu]?|-s +\S+))* +` + userWord)
	// asksWho matches a script that looks whether it is root.
	asksWho = pattern(`\bid -u\b|\$\{?E?UID\b|\bwhoami\b`)
)

func (img *Image) readUsers() {
	img.passwd, _ = driver.ReadIn(img.Root, "/etc/passwd", driver.MostUserBytes) // an image may have none
	img.group, _ = driver.ReadIn(img.Root, "/etc/group", driver.MostUserBytes)
	env := img.Variables()
	words := slices.Concat(img.Entrypoint, img.Cmd)
	for _, word := range words[:min(len(words), 4)] { // the script may follow an init or a shell
		script := img.script(word, env["PATH"])
		if img.dropsTo = img.named(drop(), script, env); img.dropsTo != "" {
			return
		}
		if img.dropsTo = img.named(dropAsRoot(), script, env); img.dropsTo != "" {
			if !asksWho().MatchString(script) {
				img.dropsTo = "root"
			}
			return
		}
	}
}

// named returns the first user of the image but root whom a command of a script names.
func (img *Image) named(command *regexp.Regexp, script string, env map[string]string) string {
	for _, m := range command.FindAllStringSubmatch(script, 8) {
		name := os.Expand(m[1], func(v string) string { return env[v] })
		if u, err := img.lookUp(name); err == nil && u.UID != 0 {
			return name
		}
	}
	return ""
}

// script returns the text of the script that a word names; "" for none.
func (img *Image) script(word, search string) string {
	dirs := []string{img.Dir("")}
	if path.IsAbs(word) {
		dirs = []string{"/"}
	} else if !strings.Contains(word, "/") {
		dirs = filepath.SplitList(cmp.Or(search, DefaultPath))
	}
	for _, dir := range dirs {
		if text, err := driver.ReadIn(img.Root, path.Join(dir, word), mostScriptBytes); err == nil {
			if strings.HasPrefix(text, "#!") {
				return text
			}
			break
		}
	}
	return ""
}

// DefaultPath is the PATH of an image without one.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// User returns who the programs of a service are to themselves.
//
// A program has one user for its whole life. So an image that begins as root and then becomes another user
// begins as that user here. That is the one whom its entrypoint names, or else the owner of its volume.
func (img *Image) User(svc *api.Service) (driver.User, error) {
	own, err := img.lookUp(img.Image.User)
	if svc.User != "" {
		u, err := img.lookUp(svc.User)
		if err != nil {
			return u, &api.FieldError{Field: "user", Got: svc.User, Want: "a number, or a user and group that the image has"}
		}
		u.FromRoot = u.UID == 0 || own.UID == 0
		return u, nil
	}
	if err != nil {
		return own, api.Errorf(api.CodeInvalid, "the image runs as %.64q, whom its /etc/passwd and /etc/group do not name: set user", img.Image.User)
	}
	if own.UID != 0 {
		return own, nil
	}
	if u, err := img.lookUp(cmp.Or(img.dropsTo, strconv.Itoa(img.Owner))); err == nil {
		own = u
	}
	own.FromRoot = true
	return own, nil
}

// lookUp finds "NAME[:GROUP]" as Docker does. Empty is root.
func (img *Image) lookUp(name string) (driver.User, error) {
	passwd := img.passwd + "\nroot:x:0:0::/root:\n" // the first entry of a name counts
	found, err := user.GetExecUser(name, &user.ExecUser{Home: "/"}, strings.NewReader(passwd), strings.NewReader(img.group+"\nroot:x:0:\n"))
	if err != nil {
		return driver.User{}, err
	}
	if min(found.Uid, found.Gid) < 0 || max(found.Uid, found.Gid) > math.MaxInt32 {
		return driver.User{}, user.ErrRange
	}
	u := driver.User{Name: "app", Home: path.Join("/", found.Home), UID: found.Uid, GID: found.Gid}
	if named, _ := user.ParsePasswdFilter(strings.NewReader(passwd), func(e user.User) bool { return e.Uid == u.UID }); len(named) > 0 {
		u.Name = named[0].Name
	}
	return u, nil
}
