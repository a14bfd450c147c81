package api

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// DefaultImageStartupTimeout is the StartupTimeout of a service with an image. The first start of
// an image often creates a database.
const DefaultImageStartupTimeout = Duration(time.Minute)

// HealthNone as HealthCommand turns off the health check of an image.
const HealthNone = "none"

// LacksImages is the key in Node.Lacks of a node that can't run images.
const LacksImages = "image"

// HasBundle reports whether the service's programs run from files that the cluster stores: a pushed
// directory or an image.
func (s *Service) HasBundle() bool { return s.Bundle != "" || s.Image != "" }

// StopSignals lists the signals that may ask a program to end.
func StopSignals() []string {
	return []string{"SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH", "SIGPWR", "SIGKILL"}
}

func (s *Service) setImageDefaults() {
	if name := "SIG" + strings.TrimPrefix(strings.ToUpper(s.StopSignal), "SIG"); slices.Contains(StopSignals(), name) {
		s.StopSignal = name
	}
	if s.Image != "" {
		setDefault(&s.Network, NetworkPrivate)
		setDefault(&s.StartupTimeout, DefaultImageStartupTimeout)
	}
}

func (s *Service) validateImage(c *fieldChecks) {
	check(c, s.StopSignal == "" || slices.Contains(StopSignals(), s.StopSignal), "stop_signal", s.StopSignal, oneOf[string](StopSignals()))
	check(c, !hasNUL(s.HealthCommand), "health_command", s.HealthCommand, "text without NUL bytes")
	check(c, s.Health == "" || s.HealthCommand == "" || s.HealthCommand == HealthNone, "health_command", s.HealthCommand, "either health or health_command")
	if s.Image == "" {
		check(c, s.User == "", "user", s.User, "no user without an image: each instance has a user of its own")
		check(c, !s.WritableRoot, "writable_root", s.WritableRoot, "false without an image: writable names the folders that hold data")
		return
	}
	checkImageName(c, s.Image)
	check(c, plainWord(s.User) && strings.Count(s.User, ":") <= 1, "user", s.User, `a user of the image, such as "www-data", "1000" or "1000:1000"`)
	check(c, s.Bundle == "" || s.Bundle == BundleNone, "bundle", s.Bundle, "no bundle with an image")
	check(c, s.Build == "", "build", s.Build, "no build with an image")
	check(c, s.Rootfs == "", "rootfs", s.Rootfs, "no rootfs with an image")
	check(c, !slices.Contains(s.Levels(), IsolationProcess), "isolation", IsolationProcess, `"namespace" or "sandbox" with an image, which needs a root directory of its own`)
}

func plainWord(text string) bool {
	return len(text) <= 512 && !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// imageName is the grammar of the OCI distribution specification, with Docker's optional host.
var imageName = sync.OnceValue(func() *regexp.Regexp {
	const host, part = `((([\w-]+(\.[\w-]+)+|localhost|\[[0-9a-fA-F:]+\])(:\d+)?|[\w-]+:\d+)/)?`, `[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*`
	return regexp.MustCompile(`^` + host + part + `(/` + part + `)*(:\w[\w.-]{0,127})?(@sha256:[0-9a-f]{64})?$`)
})

func checkImageName(c *fieldChecks, image string) {
	switch name, _, _ := strings.Cut(image, "@sha256:"); {
	case strings.Contains(name, "@"): // it may hold a password
		check(c, false, "image", "(hidden)", "a name without user and password: 'ten registry login' stores those")
	case strings.HasPrefix(image, DigestPrefix):
		check(c, ValidDigest(image), "image", image, WantDigest+", as 'ten push' prints it")
	default:
		check(c, plainWord(image) && imageName().MatchString(image), "image", image, `a name such as "nginx:1.27" or "registry.example.com/acme/shop:1.4"`)
	}
}
