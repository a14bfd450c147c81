package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDeployTutorial types docs/tutorial-deploy.md as TestTutorial types its page. Two things are not
// as on a person's machine. The servers see neither the laptop's directory nor Node.js. The registry
// of npm is a stand-in, because the terminals reach no network.
func TestDeployTutorial(t *testing.T) {
	if !long() {
		t.Skip("skipped: it takes half a minute; make e2e runs it")
	}
	needTerraform(t)
	for _, tool := range []string{"bash", "curl", "mount", "node", "npm", "setsid", "tar", "unshare"} {
		need(t, tool)
	}
	t.Parallel()
	steps := readTutorial(t, "tutorial-deploy.md")
	dir, home, start := tutorialDirs(t)
	for name, text := range map[string]string{
		"registry.js": npmRegistry,
		"ten":         fmt.Sprintf(tenAlone, start, tenBinary),
		"home/.npmrc": "registry=http://127.0.0.1:4873/\naudit=false\nfund=false\nupdate-notifier=false\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	r := &reader{t: t, terminals: openTerminals(t, start, tutorialEnv(t, home), 3), where: start}
	if out, status, _ := r.terminals[0].run(t, "unshare --mount mount -t tmpfs none ."); status != 0 {
		t.Skipf("skipped: this machine allows no mount namespace: %s", out)
	}
	t.Cleanup(func() {
		for _, name := range []string{"one", "two", "three"} {
			if log, _ := os.ReadFile(filepath.Join(start, "servers", name+".log")); t.Failed() {
				t.Logf("server %s:\n%s", name, log)
			}
		}
	})
	r.terminals[2].enter(t, "exec node ../registry.js \"$(command -v npm)\"\n")
	r.terminals[2].await(t, func(out string) bool { return strings.Contains(out, "listening") })
	r.follow(step{terminal: 1, text: "PATH=" + dir + ":$PATH"})
	r.follow(step{terminal: 2, text: "PATH=" + filepath.Dir(tenBinary) + ":$PATH"})
	for _, s := range steps {
		r.follow(s)
	}
}

// tenAlone runs ten with the laptop's directory and Node.js covered.
const tenAlone = `#!/bin/sh
exec unshare --mount sh -ec '
mount -t tmpfs none %s/laptop
mount --bind /dev/null "$(command -v node)"
exec %s "$@"' ten "$@"
`

// npmRegistry serves one package: the copy of ms that npm itself depends on.
const npmRegistry = `
const path = require('node:path');
const npm = require('node:fs').realpathSync(process.argv[2]);
const manifest = require('node:module').createRequire(npm).resolve('ms/package.json');
const { name, version } = require(manifest);
const archive = require('node:child_process').execFileSync('tar', ['-czh', '-C', path.join(manifest, '../..'), name]);
const dist = { tarball: 'http://127.0.0.1:4873/ms.tgz' };
const index = JSON.stringify({ name, 'dist-tags': { latest: version }, versions: { [version]: { name, version, dist } } });
require('node:http').createServer((request, response) => response.end(request.url.endsWith('.tgz') ? archive : index))
  .listen(4873, '127.0.0.1', () => console.log('listening'));
`
