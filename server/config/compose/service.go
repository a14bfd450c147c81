package compose

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// service is one service while it is converted.
type service struct {
	*project
	original, name string
	rest           table // what nothing has taken yet

	env      map[string]string
	private  map[string]bool
	aliases  []string          // its other host names
	links    map[string]string // host names that only it uses, and the services that they mean
	needs    table             // depends_on
	networks []string
	replicas int
	volumes  []volume
	missing  []string // variables without a value

	server           bool   // its image is known to listen
	context          string // the directory of its build
	port             int
	public           bool // Docker published a port for the web to other machines
	mounts, writable []string

	lines, notes []string
	off          string // why it is commented out
	exposes      bool   // see Result.Exposes
}

func (s *service) take(path string) any { return take(s.rest, path) }

// first takes several spellings of a setting, and returns the first that is set.
func (s *service) first(paths ...string) (text string) {
	for _, path := range paths {
		text = cmp.Or(text, s.text(s.take(path)))
	}
	return text
}

func (s *service) note(format string, args ...any) {
	if text := printable(fmt.Sprintf(format, args...)); !slices.Contains(s.notes, text) {
		s.notes = append(s.notes, text)
	}
}

// refusal returns what ten wants in place of a value; "" if it takes the value.
func refusal(key string, value any) string {
	text := "[service.a]\n" + line(key, value) + "\n"
	if key != "image" {
		text += "image = 'a'\n"
	}
	_, err := config.ParseFile([]byte(text), "")
	if problems, ok := errors.AsType[config.Problems](err); ok {
		return problems[0].Want
	}
	return ""
}

// set writes a key, unless the value is empty or ten would refuse it.
func (s *service) set(key string, value any) {
	if value == "" {
		return
	}
	if want := refusal(key, value); want != "" {
		s.note("%s is left out: ten wants %s", line(key, value), want)
		return
	}
	s.lines = append(s.lines, line(key, value))
}

// survey reads what other services have to know of this one.
func (s *service) survey() error {
	s.unset = nil
	if s.name != s.original {
		s.aliases = append(s.aliases, s.original)
		s.note("its name was %q, which ten does not allow", s.original)
	}
	s.aliases = append(s.aliases, s.first("container_name"), s.first("hostname"))
	networks := tableOf(s.rest["networks"])
	s.networks = sortedKeys(networks)
	for _, name := range s.networks {
		for _, alias := range listOf(take(tableOf(networks[name]), "aliases")) {
			s.aliases = append(s.aliases, s.text(alias))
		}
	}
	slices.Sort(s.aliases)
	s.aliases = slices.DeleteFunc(slices.Compact(s.aliases), func(a string) bool { return a == "" || a == s.name })
	for _, link := range listOf(s.take("links")) {
		target, alias, _ := strings.Cut(s.text(link), ":")
		s.links[cmp.Or(alias, target)] = target
	}
	s.needs = tableOf(s.take("depends_on"))
	s.replicas = 1
	if text := s.first("deploy.replicas", "scale"); text != "" {
		if n, err := strconv.Atoi(text); err == nil && n >= 0 && n <= api.DefaultMaxInstances {
			s.replicas = n
		} else {
			s.note("replicas %q is left out: want 0 to %d", text, api.DefaultMaxInstances)
		}
	}
	s.readVolumes()
	err := s.readVariables()
	s.missing = s.unset
	return err
}

func (s *service) ids() []string {
	ids := []string{firstID}
	for n := 2; n <= s.replicas; n++ {
		ids = append(ids, fmt.Sprint("copy-", n))
	}
	return ids[:s.replicas]
}

// convert writes the keys of the service. It returns the text of its file of private variables.
func (s *service) convert() (private string) {
	s.unset = s.missing
	s.image()
	s.program()
	if s.ports(); !s.public {
		s.set("internal", true)
	}
	s.storage()
	s.health()
	s.life()
	s.limits()
	s.callers()
	s.set("spawn_on_request", false)
	private = s.writeVariables()
	s.whenToRun()
	if names := slices.Compact(slices.Sorted(slices.Values(s.unset))); len(names) > 0 {
		s.note("neither the shell nor .env sets these variables, so they are empty: %s", strings.Join(names, ", "))
	}
	s.leftovers()
	return private
}

func (s *service) image() {
	image := s.setting("image", s.take("image"))
	if build := s.take("build"); build != nil {
		image = cmp.Or(image, s.title+"-"+validName(s.name))
		long := tableOf(build)
		context, flags := cmp.Or(s.text(build), s.text(take(long, "context")), "."), ""
		if file := s.text(take(long, "dockerfile")); file != "" {
			flags += " -f " + shellWord(strings.TrimSuffix(context, "/")+"/"+file)
		}
		if target := s.text(take(long, "target")); target != "" {
			flags += " --target " + shellWord(target)
		}
		s.rest["build"], s.context = long, resolve(s.dir, context)
		s.note("ten builds no images: run 'docker build -t %s%s %s', and push it to a registry; "+
			"or set image to the digest that 'docker save %[1]s | ten push /dev/stdin' prints", shellWord(image), flags, shellWord(context))
	}
	if s.server = serverImage.MatchString(image); image == "" {
		s.off = "it has neither image nor build"
	} else if want := refusal("image", image); want != "" {
		s.off = "for its image ten wants " + want
	} else {
		s.set("image", image)
	}
}

// words returns a command in either of its forms; nil if it is not set.
func (s *service) words(key string) (words []string) {
	switch v := s.take(key).(type) {
	case nil:
		return nil
	case string:
		var err error
		if words, err = api.SplitWords(s.setting(key, v)); err != nil {
			s.off = "its " + key + " has a quote that is not closed"
		}
	default:
		for _, word := range listOf(v) {
			words = append(words, s.setting(key, word))
		}
	}
	out := make([]string, len(words))
	for i, word := range words {
		out[i] = api.Literal(s.withHosts(key, "", word))
	}
	return out
}

func (s *service) program() {
	entrypoint, command := s.words("entrypoint"), s.words("command")
	if len(entrypoint) == 1 && entrypoint[0] == "" {
		entrypoint = entrypoint[:0]
	}
	switch all := slices.Concat(entrypoint, command); {
	case entrypoint == nil && command != nil:
		s.set("args", command)
	case entrypoint != nil && len(all) == 0:
		s.note("an empty entrypoint is not carried over: set command to the program of the image")
	case entrypoint != nil:
		s.set("command", shellWordIf(len(all) == 1, all[0]))
		if len(all) > 1 {
			s.set("args", all[1:])
		}
	}
	s.set("workdir", api.Literal(s.first("working_dir")))
	s.set("user", strings.Trim(s.first("user"), ":")) // "${UID}:${GID}" is often empty
}

// shellWordIf quotes a program that has no args, because ten then splits it into words.
func shellWordIf(alone bool, program string) string {
	if alone {
		return shellWord(program)
	}
	return program
}

func (s *service) health() {
	test := listOf(s.take("healthcheck.test"))
	switch kind := fmt.Sprint(append(test, "")[0]); {
	case isTrue(s.first("healthcheck.disable")), kind == "NONE":
		s.set("health_command", api.HealthNone)
	case kind == "CMD", kind == "CMD-SHELL":
		s.set("health_command", s.shellLine(test[1:], kind == "CMD"))
	default:
		s.set("health_command", s.shellLine(test, false))
	}
	s.set("health_interval", s.first("healthcheck.interval"))
	if d, err := time.ParseDuration(s.text(tableOf(s.rest["healthcheck"])["start_period"])); err == nil {
		if text := s.first("healthcheck.start_period"); d > api.DefaultImageStartupTimeout.Std() {
			s.set("startup_timeout", text)
		}
	}
}

func isTrue(text string) bool {
	return slices.Contains([]string{"true", "yes", "on", "y"}, strings.ToLower(text))
}

func (s *service) life() {
	signal := s.first("stop_signal")
	s.set("stop_signal", cmp.Or(map[string]string{"1": "SIGHUP", "2": "SIGINT", "3": "SIGQUIT", "9": "SIGKILL", "15": "SIGTERM"}[signal], signal))
	s.set("stop_timeout", s.first("stop_grace_period"))
	policy, attempts, _ := strings.Cut(s.first("deploy.restart_policy.condition", "restart"), ":")
	switch policy {
	case "always", "unless-stopped", "any":
	case "no", "none", "false":
		s.set("restart", string(api.RestartNever))
	default:
		s.set("restart", policy)
	}
	s.number("max_restarts", cmp.Or(s.first("deploy.restart_policy.max_attempts"), attempts), 1)
}

// number writes a number times a factor, rounded up. Docker means "no limit" by 0 and by -1.
func (s *service) number(key, text string, factor float64) {
	if n, err := strconv.ParseFloat(text, 64); err != nil || !(n*factor < math.MaxInt32) {
		s.set(key, text) // is refused with a note
	} else if n > 0 {
		s.set(key, int(math.Ceil(n*factor-1e-9)))
	}
}

var byteSize = regexp.MustCompile(`^([\d.]+) ?([kmgt]?)i?b?$`)

func (s *service) limits() {
	memory, factor := strings.ToLower(s.first("deploy.resources.limits.memory", "mem_limit")), 1.0
	if m := byteSize.FindStringSubmatch(memory); m != nil {
		memory, factor = m[1], map[string]float64{"": 1.0 / (1 << 20), "k": 1.0 / (1 << 10), "m": 1, "g": 1 << 10, "t": 1 << 20}[m[2]]
	}
	s.number("memory_limit_mb", memory, factor)
	s.number("cpu_limit", s.first("deploy.resources.limits.cpus", "cpus"), 100)
	s.number("cpu_shares", s.first("cpu_shares"), 100.0/1024) // the two weights of a program that sets none
	s.number("pids_limit", s.first("deploy.resources.limits.pids", "pids_limit"), 1)
}

// whenToRun comments out a service that Docker would not keep running.
func (s *service) whenToRun() {
	active, _ := s.lookup("COMPOSE_PROFILES")
	var profiles []string
	for _, profile := range listOf(s.take("profiles")) {
		profiles = append(profiles, s.text(profile))
	}
	chosen := func(p string) bool { return active == "*" || slices.Contains(strings.Split(active, ","), p) }
	if len(profiles) > 0 && !slices.ContainsFunc(profiles, chosen) {
		s.off = printable("COMPOSE_PROFILES names none of its profiles: " + strings.Join(profiles, ", "))
	}
	for _, other := range s.all {
		if tableOf(other.needs[s.original])["condition"] == "service_completed_successfully" {
			s.off = "it runs once and ends; make its command the migrate of " + other.name + ", or use 'ten run'"
		}
	}
}

// whyNot explains the keys whose loss changes what a program can do.
var whyNot = map[string]string{
	"privileged":   "no program gets privileges on its server",
	"cap_add":      "no program gets capabilities on its server",
	"devices":      "no program gets devices of its server",
	"network_mode": `the service has a private network; network = "host" gives it the server's`,
	"extra_hosts":  "write the addresses into its variables",
	"volumes_from": "each instance has its own data",
}

// leftovers names the keys that nothing has taken. It shows no values: they may be secret.
func (s *service) leftovers() {
	var plain []string
	var walk func(prefix string, t table)
	walk = func(prefix string, t table) {
		for _, key := range sortedKeys(t) {
			below, nested := t[key].(table)
			switch path := prefix + key; {
			case strings.HasPrefix(key, "x-"), t[key] == nil:
			case whyNot[path] != "":
				s.note("%s is not carried over: %s", path, whyNot[path])
			case nested && path != "build.args" && slices.Contains([]string{"build", "deploy", "healthcheck", "networks"}, strings.Split(path, ".")[0]):
				walk(path+".", below)
			default:
				plain = append(plain, path)
			}
		}
	}
	if walk("", s.rest); len(plain) > 0 {
		s.note("not carried over: %s", strings.Join(plain, ", "))
	}
}
