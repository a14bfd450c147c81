package config

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/cron"
)

// The tables below a service that hold one table for each name.
const (
	jobsTable     = "jobs"
	instanceTable = "instance"
)

// jobKeys are the keys of [service.NAME.jobs.JOB].
var jobKeys = []key[api.Job]{
	word("command", "a line for /bin/sh", func(j *api.Job) *string { return &j.Command }),
	text("schedule", `the five fields of cron, or text such as "@daily" or "@every 90s"; none: it runs only by hand`, func(j *api.Job) *string { return &j.Schedule }),
	text("time_zone", `zone of the schedule, such as "Europe/Berlin"; the default is UTC`, func(j *api.Job) *string { return &j.TimeZone }),
	word("per", "one run for each instance, beside its data (the default), or one for the service", func(j *api.Job) *api.JobScope { return &j.Per }).
		wants(oneOf(api.JobScopes())),
	duration("timeout", "seconds after which a run is ended; 0: an hour", time.Second, 0, func(j *api.Job) *api.Duration { return &j.Timeout }),
}

// instanceKeys are the keys of [service.NAME.instance.ID].
var instanceKeys = []key[api.Settings]{
	table("env", "variables that add to those of the service, or replace them", func(s *api.Settings) *map[string]string { return &s.Env }),
	list("secret_env", "names in env whose values only the program sees", func(s *api.Settings) *[]string { return &s.SecretEnv }),
	mebibytes("memory_limit_mb", ownLimit, func(s *api.Settings) *api.Size { return &s.MemoryLimit }).in("memory_limit"),
	count("cpu_shares", ownLimit, 0, 10_000, func(s *api.Settings) *int { return &s.CPUShares }),
	count("cpu_limit", ownLimit, 0, 409_600, func(s *api.Settings) *int { return &s.CPULimit }),
	count("pids_limit", ownLimit, 0, 4<<20, func(s *api.Settings) *int { return &s.PidsLimit }),
	mebibytes("io_limit_mb", ownLimit, func(s *api.Settings) *api.Size { return &s.IOLimit }).in("io_limit"),
	mebibytes("storage_quota_mb", ownLimit, func(s *api.Settings) *api.Size { return &s.StorageQuota }).in("storage_quota"),
}

const ownLimit = "replaces the service's; 0: the service's"

// rolloutRule is a key of [service.NAME.rollout].
func rolloutRule(k key[api.RolloutRules]) key[api.Service] {
	defaults := (*api.RolloutRules)(nil).WithDefaults
	return key[api.Service]{
		name: "rollout." + k.name, field: "rollout_rules." + k.name, doc: k.doc, want: k.want,
		set: func(s *api.Service, v any) bool {
			rules := cmp.Or(s.RolloutRules.Clone(), &api.RolloutRules{})
			if !k.set(rules, v) {
				return false
			}
			// A default stays unset: 'ten config' spells it out, and older servers do not know the field.
			if k.get(rules) != k.get(defaults()) {
				s.RolloutRules = rules
			}
			return true
		},
		get: func(s *api.Service) any { return k.get(s.RolloutRules.WithDefaults()) },
	}
}

// filled returns the pointer at p, after making it point to a zero value if it was nil.
func filled[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

// namedTables is a key that holds a table for each name. It only checks that form: eachTable reads
// the tables, so that each problem has its own line.
func namedTables(name, doc string) key[api.Service] {
	return key[api.Service]{
		name: name, field: name, doc: doc, want: "a table for each name",
		set: func(_ *api.Service, v any) bool { _, ok := v.(map[string]any); return ok },
		get: func(*api.Service) any { return nil },
	}
}

// eachTable reads the tables of a key of namedTables. It calls found for those without a problem.
func eachTable[T any](l *loader, path []string, v any, keys []key[T], found func(at []string, name string, t *T)) {
	all, _ := v.(map[string]any) // anything else is reported already
	for _, name := range sortedKeys(all) {
		at, before := append(slices.Clone(path), name), len(l.problems)
		values, ok := all[name].(map[string]any)
		if !ok {
			l.add(at, kindOf(all[name]), "a table", "write ["+dotted(path)+".NAME]")
		} else if !api.ValidName(name) {
			l.add(at, quoted(name), wantName, "")
		}
		t := new(T)
		readTable(l, at, "", values, keys, t, func(string) {})
		if len(l.problems) == before {
			found(at, name, t)
		}
	}
}

func (l *loader) readJobs(service []string, values map[string]any, s *api.Service) {
	s.Jobs = make(map[string]api.Job)
	eachTable(l, append(slices.Clone(service), jobsTable), values[jobsTable], jobKeys, func(at []string, name string, job *api.Job) {
		s.Jobs[name] = *job
		if job.Schedule == "" {
			return
		}
		_, err := cron.Parse(job.Schedule, job.TimeZone)
		if e, ok := errors.AsType[*cron.Error](err); ok {
			l.add(append(at, e.Field), quoted(e.Got), e.Want, "")
		}
	})
}

func (l *loader) readInstanceSettings(service []string, values map[string]any, s *api.Service) {
	eachTable(l, append(slices.Clone(service), instanceTable), values[instanceTable], instanceKeys, func(at []string, id string, own *api.Settings) {
		for _, fe := range api.FieldsOf(own.Validate()) {
			l.add(slices.Concat(at, strings.SplitN(fe.Field, ".", 2)), quoted(fe.Got), fe.Want, "")
		}
		for _, name := range own.SecretEnv {
			if _, ok := own.Env[name]; !ok && !l.pushed {
				l.add(append(slices.Clone(at), "secret_env"), quoted(name), "names that are in env", "")
			}
		}
		for _, name := range s.SecretEnv {
			if _, ok := own.Env[name]; ok {
				own.SecretEnv = append(own.SecretEnv, name)
			}
		}
		own.SecretEnv = slices.Compact(slices.Sorted(slices.Values(own.SecretEnv)))
		if l.cfg.InstanceSettings == nil {
			l.cfg.InstanceSettings = make(map[api.Ref]*api.Settings)
		}
		l.cfg.InstanceSettings[api.Ref{Service: s.Name, ID: id}] = own
	})
}

// declareConfigured adds the instances that have a table of their own and are not in [instances].
func (l *loader) declareConfigured() {
	listed, count := make(map[api.Ref]bool), make(map[string]int)
	for _, ref := range l.cfg.Instances {
		listed[ref] = true
		count[ref.Service]++
	}
	byName := func(a, b api.Ref) int { return strings.Compare(a.String(), b.String()) }
	for _, ref := range slices.SortedFunc(maps.Keys(l.cfg.InstanceSettings), byName) {
		if listed[ref] {
			continue
		}
		l.cfg.Instances = append(l.cfg.Instances, ref)
		if count[ref.Service]++; count[ref.Service] == l.service(ref.Service).MaxInstances+1 {
			l.add([]string{"service", ref.Service, instanceTable, ref.ID}, "one instance too many", "at most the service's max_instances", "")
		}
	}
	slices.SortStableFunc(l.cfg.Instances, func(a, b api.Ref) int { return strings.Compare(a.Service, b.Service) })
}

// holdsSecrets reports whether the file has the value of a secret variable. Those of env_file are elsewhere.
func (l *loader) holdsSecrets() bool {
	for _, own := range l.cfg.InstanceSettings {
		if len(own.SecretEnv) > 0 {
			return true
		}
	}
	return l.secretValues
}
