package detect

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// image is what the last stage of a Dockerfile says about its start.
type image struct {
	entrypoint, cmd []string
	workdir, port   string
}

var (
	continuation = regexp.MustCompile(`\\[ \t\r]*\n`)
	instruction  = regexp.MustCompile(`(?m)^[ \t]*(\w+)[ \t]+(.*\S)`)
	digits       = regexp.MustCompile(`^\d{1,5}\b`)
)

func readImage(text string) (im image) {
	for _, m := range instruction.FindAllStringSubmatch(continuation.ReplaceAllString(text, " "), -1) {
		switch strings.ToUpper(m[1]) {
		case "FROM":
			im = image{}
		case "ENTRYPOINT":
			im.entrypoint = dockerWords(m[2])
		case "CMD":
			im.cmd = dockerWords(m[2])
		case "WORKDIR":
			im.workdir = strings.TrimSuffix(m[2], "/")
		case "EXPOSE":
			im.port = digits.FindString(m[2])
		}
	}
	return im
}

// dockerWords reads a command in either of its forms: a JSON list, or a line for a shell.
func dockerWords(text string) []string {
	var words []string
	if json.Unmarshal([]byte(text), &words) == nil {
		return words
	}
	if words = simpleWords(text); words != nil {
		return words
	}
	return []string{"sh", "-c", text}
}

// UseImage tells the owner of a Dockerfile how to run its image.
const UseImage = "to run the Dockerfile's image, build it with 'docker build -t NAME .' and push it to a registry, " +
	"then remove this file and run 'ten init --image NAME'; without a registry, NAME is what 'docker save NAME | ten push /dev/stdin' prints"

// dockerfile takes the command of a Dockerfile. It builds no image.
func dockerfile(p *project) {
	text := p.read("Dockerfile")
	im := readImage(text)
	words := slices.Concat(im.entrypoint, im.cmd)
	if len(words) == 0 || words[0] == "" {
		return
	}
	port := regexp.MustCompile(`\b` + im.port + `\b`)
	for i := range words {
		if rest, ok := strings.CutPrefix(words[i], im.workdir+"/"); ok && im.workdir != "" {
			words[i] = "./" + rest
		}
		if im.port != "" && i > 0 {
			words[i] = port.ReplaceAllString(words[i], "{port}")
		}
		words[i] = strings.ReplaceAll(words[i], "0.0.0.0", "127.0.0.1")
	}
	switch name := words[0]; {
	case name == "python" || name == "python3":
		words[0] = p.python()
	case p.has(".venv/bin/" + name):
		words[0] = ".venv/bin/" + name
	case !strings.Contains(name, "/"):
		words[0] = p.program(name)
	}
	p.is("Dockerfile", words...)
	if !strings.Contains(p.Command, "{port}") && !strings.Contains(text, "PORT") && !readsPort.MatchString(p.read(words[len(words)-1])) {
		p.fixPort("Dockerfile", im.port)
	}
	p.note("ten runs the Dockerfile's command without its image; install what it needs here")
	p.note(UseImage)
}
