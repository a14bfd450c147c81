package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// rival is another proxy. Each keeps its connections to the upstream, logs no request, and sets
// X-Forwarded-For, -Proto and -Host.
type rival struct {
	name    string
	program string
	version string // the argument that prints it
	// configure returns the text of the file at s.file, and the arguments that serve it.
	configure func(s site) (text string, args []string)
}

func rivals() []rival {
	return []rival{{"nginx", "nginx", "-v", nginxConfig}, {"HAProxy", "haproxy", "-v", haproxyConfig}, {"Caddy", "caddy", "version", caddyConfig}}
}

// site is what a rival serves.
type site struct {
	dir, file      string
	addr, upstream string
	workers        int
	stock          bool   // as in proxyFlags
	tlsIn, tlsOut  bool   // towards the client, and towards the upstream
	pem, cipher    string // for TLS: the file with chain and key, and the cipher suite
}

func when(ok bool, text string) string {
	if ok {
		return text
	}
	return ""
}

// nginxConfig gives large answers a large buffer, and writes none of them to disk.
func nginxConfig(s site) (string, []string) {
	const large = "proxy_buffering off; proxy_buffer_size 128k; proxy_buffers 4 128k;"
	pass := "proxy_pass http" + when(s.tlsOut, "s") + "://app;"
	return fmt.Sprintf(`daemon off; worker_processes %[1]d; pid nginx.pid; error_log stderr;
events { worker_connections 4096; }
http {
  access_log off; keepalive_requests 1000000000;
  client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;
  upstream app { server %[2]s; keepalive %[3]d; keepalive_requests 1000000000; }
  proxy_http_version 1.1; proxy_max_temp_file_size 0; proxy_ssl_protocols TLSv1.3;
  proxy_set_header Connection ""; proxy_set_header Host $host; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Host $host;
  server {
    listen %[4]s reuseport%[5]s;
    location / { %[6]s }
    location = /%[7]d { %[6]s %[9]s }
    location = /%[8]d { %[6]s %[9]s }
  }
}
`, s.workers, s.upstream, loadConns, s.addr,
		when(s.tlsIn, fmt.Sprintf(" ssl; ssl_certificate %[1]s; ssl_certificate_key %[1]s; ssl_protocols TLSv1.3; ssl_conf_command Ciphersuites %s", s.pem, s.cipher)),
		pass, mediumAnswer, largeAnswer, when(!s.stock, large)), []string{"-c", s.file, "-p", s.dir, "-e", "stderr"}
}

func haproxyConfig(s site) (string, []string) {
	return fmt.Sprintf(`global
  nbthread %d
  maxconn 1024
  tune.pipesize 524288
defaults
  mode http
  timeout connect 10s
  timeout client 2m
  timeout server 2m
listen app
  bind %s%s
  option forwardfor
  option splice-response
  http-reuse always
  http-request set-header X-Forwarded-Proto http%s
  http-request set-header X-Forwarded-Host %%[req.hdr(host)]
  server app %s%s
`, s.workers, s.addr, when(s.tlsIn, " ssl crt "+s.pem+" ssl-min-ver TLSv1.3 ciphersuites "+s.cipher), when(s.tlsIn, "s"),
		s.upstream, when(s.tlsOut, " ssl verify none")), []string{"-db", "-f", s.file}
}

// caddyConfig need not name X-Forwarded-*, which Caddy sets by itself.
func caddyConfig(s site) (string, []string) {
	host, port, _ := strings.Cut(s.addr, ":")
	return fmt.Sprintf(`{
	admin off
	auto_https off
	persist_config off
	servers {
		protocols h1
	}
}
http%s://:%s {
	bind %s
	%s
	reverse_proxy %s {
		header_up Host {host}
		transport http {
			versions 1.1
			compression off
			keepalive_idle_conns_per_host %d
			%s
		}
	}
}
`, when(s.tlsIn, "s"), port, host, when(s.tlsIn, "tls "+s.pem+" "+s.pem), s.upstream, loadConns,
		when(s.tlsOut, "tls_insecure_skip_verify\n\t\t\ttls_server_name "+appHost)), []string{"run", "--config", s.file, "--adapter", "caddyfile"}
}

// describe returns the rival's version, or why it can't run.
func (r rival) describe(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, r.program, r.version).CombinedOutput()
	if err != nil {
		return "", err
	}
	for word := range strings.FieldsSeq(string(out)) {
		if at := strings.IndexAny(word, "0123456789"); at >= 0 {
			return r.name + " " + word[at:], nil
		}
	}
	return r.name + " of unknown version", nil
}

// start runs the rival in front of the upstream of s. For a second server it runs twice, with TLS between
// the two as between two of ten's.
func (r rival) start(ctx context.Context, s site, how way) (*target, error) {
	s.tlsIn = how != plain
	last, err := r.serve(ctx, s)
	if err != nil || how != twoServers {
		return last, err
	}
	s.upstream, s.tlsIn, s.tlsOut = last.addr, false, true
	first, err := r.serve(ctx, s)
	if err != nil {
		last.stop()
		return nil, err
	}
	return &target{addr: first.addr, pids: append(first.pids, last.pids...), stop: func() { first.stop(); last.stop() }}, nil
}

func (r rival) serve(ctx context.Context, s site) (*target, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	if s.dir, err = os.MkdirTemp(s.dir, r.program); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	s.addr, s.file = "127.0.0.1:"+strconv.Itoa(port), filepath.Join(s.dir, "config")
	text, args := r.configure(s)
	if err := os.WriteFile(s.file, []byte(text), 0o600); err != nil {
		return nil, fmt.Errorf("write configuration: %w", err)
	}
	cmd, out := exec.Command(r.program, args...), &lockedBuffer{}
	cmd.Env = append(os.Environ(), "HOME="+s.dir, "XDG_DATA_HOME="+s.dir, "XDG_CONFIG_HOME="+s.dir, "GOMAXPROCS="+strconv.Itoa(s.workers))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = out, out, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t := &target{addr: s.addr, stop: (&bare{cmd: cmd}).stop}
	if s.tlsIn {
		t.tls = loadTLS()
	}
	err = poll(ctx, 20*time.Second, func() error {
		t.pids = family(cmd.Process.Pid)
		if r.program == "nginx" && len(t.pids) != 1+s.workers {
			return fmt.Errorf("found %d of %d workers", len(t.pids)-1, s.workers)
		}
		return t.answers(ctx)
	})
	if err != nil {
		t.stop()
		return nil, fmt.Errorf("%w\n%s", err, out)
	}
	return t, nil
}

// family returns a process and its children.
func family(pid int) []int {
	pids := []int{pid}
	files, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, file := range files {
		status, _ := os.ReadFile(file) // empty for a process that has ended
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", pid)) {
			child, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, child)
		}
	}
	return pids
}

// loadTLS gives all X25519, because older OpenSSL lacks the post-quantum exchange that ten prefers.
func loadTLS() *tls.Config {
	conf := visitorTLS()
	conf.CurvePreferences = []tls.CurveID{tls.X25519}
	return conf
}
