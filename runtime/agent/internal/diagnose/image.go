package diagnose

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

var (
	refusesRoot  = pattern(`(?i)(not|n't|never|refus\w*|cannot)\b.{0,40}\b(run|running|execut\w+|start\w*)\b.{0,20}\b(as|by) (the )?['"]?(root|super-?user)|"root" execution|running as root .{0,20}not (allowed|supported|permitted)`)
	wantsRoot    = pattern(`(?i)(must|needs?|has) (to )?(be )?(run |started |executed )?(as )?root|root (privileges|permissions?) (are |is )?(required|needed)|are you root|as nonroot user|only root can|su: (authentication failure|must be)|by non-root users`)
	forksForEver = pattern(`(?i)\b(cannot|can't) fork|fork: .*temporarily unavailable`)
	callsItself  = pattern(`(?i)(refused|cannot connect|can't connect|could not connect).{0,60}(localhost|127\.0\.0\.1|::1)|(localhost|127\.0\.0\.1|::1).{0,60}refused`)
	notItsOwn    = pattern(`(?i)(permissions?|chmod|chown|owner).*(not permitted)|wrong ownership`)
	privileged   = pattern(`(?i)\b(chroot|mount|mknod|iptables|sysctl|setcap|cap_\w+|sudo|set[e]?[ug]id|setgroups|chown|gosu|su-exec|switching to)\b.*(not permitted|permission denied|fail|new privileges)|could not switch (saved )?(set-)?(user|group)`)
)

// imageAdvice says what to do about a program of an image that has missed something that Docker gives.
func (p Program) imageAdvice(lines []string) string {
	user := p.Spec.Image.User
	says := func(kind func() *regexp.Regexp) bool { return slices.ContainsFunc(lines, kind().MatchString) }
	switch {
	case user.UID == 0 && says(refusesRoot):
		return `the program has one user for its whole life, here root: name the one that it wants, as in user = "app"`
	case user.UID != 0 && says(wantsRoot):
		return fmt.Sprintf(`the program runs as %s: user = "root" makes it root in its image`, user.Name)
	case user.UID == 0 && says(forksForEver):
		return `an entrypoint that leaves root may be starting itself for ever, since a program has one user: name that user, as in user = "app"`
	case p.mountAdvice(lines) != "":
		return p.mountAdvice(lines)
	case says(readOnly):
		folder := "FOLDER"
		if paths := p.paths(lines, readOnly()); len(paths) > 0 {
			if folder = filepath.Dir(paths[0]); folder == "/" {
				folder = paths[0]
			}
		}
		return fmt.Sprintf("the image is read-only: writable = [%q] keeps that folder as data, writable_root = true lets the program change any file", folder)
	case says(privileged):
		return "the program of an image has one user and no capabilities, even as root: turn off what needs them, or set command to start the program itself"
	case p.Spec.Network == api.NetworkPrivate && says(callsItself):
		return "localhost is the instance itself: call another service by its name, such as db"
	}
	return ""
}

// mountAdvice names a mount in which the program has tried to keep data.
func (p Program) mountAdvice(lines []string) string {
	for _, name := range slices.Concat(p.paths(lines, readOnly()), p.paths(lines, notItsOwn()), p.paths(lines, denied())) {
		for _, m := range p.Spec.Mounts {
			if driver.Contains(m.Target, name) {
				return fmt.Sprintf("%s is a mount, which belongs to the server and not to the program: for data, remove it from mounts and set writable = [%[1]q]", m.Target)
			}
		}
	}
	return ""
}
