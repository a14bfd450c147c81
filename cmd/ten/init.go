package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config/compose"
	"github.com/tenement-fleet/tenement/server/config/detect"
)

func (a *app) initCommand() *cobra.Command {
	var name, command, image, file string
	var from []string
	cmd := &cobra.Command{
		Use: "init", Short: "Write a tenement.toml for the app in this directory",
		Long: `Looks at the directory and writes a short tenement.toml that runs its app. It knows
Python, Node.js, Ruby, PHP, Go, Java, PostgreSQL and the command of a Dockerfile.
For anything else, give --command. The file names the interpreter by its path, so
a server with another PATH runs the same one.

--image writes a service that runs a container image. --from converts a file of
Docker Compose, and names all that it does not carry over. A directory with a
compose file and no app that the command knows needs no flag.`,
		Example: "  ten init\n  ten init --name notes --command 'python3 app.py'\n  ten init --image nginx:1.27\n  ten init --from docker-compose.yml",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("image") && image == "" || slices.Contains(from, "") { // an unset variable of a script
				return refused(cmd, errors.New("--image and --from need a value"))
			}
			if len(from) > 0 && name+command+image != "" {
				return refused(cmd, errors.New("--from takes names, commands and images from the compose file: leave out --name, --command and --image"))
			}
			if err := checkInit(name, command, image); err != nil {
				return refused(cmd, err)
			}
			if len(from) > 0 {
				return a.initFromCompose(file, from)
			}
			found := imageApp(image, command)
			if image == "" {
				found = a.detectApp(cmd.Context(), filepath.Dir(file), command)
			}
			if files := compose.Find(filepath.Dir(file)); len(files) > 0 && command+image == "" {
				if name == "" && (found.Kind == "" || found.Kind == "Dockerfile") {
					return a.initFromCompose(file, files)
				}
				found.Notes = append(found.Notes, "'ten init --from "+files[0]+"' converts the compose file instead")
			}
			found.Name = cmp.Or(name, found.Name)
			if err := writeNew(file, found.Text()); err != nil {
				return err
			}
			return a.printInit(file, &found)
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "`name` of the service (default: after the directory)")
	cmd.Flags().StringVar(&command, "command", "", "`command` that it runs, in one string (default: found out)")
	cmd.Flags().StringVar(&image, "image", "", "container `image` that it runs from, such as nginx:1.27")
	cmd.Flags().StringArrayVar(&from, "from", nil, "compose `file` to convert; a further one overrides those before it")
	cmd.Flags().StringVar(&file, "config", "tenement.toml", "`file` to write, in the directory of the app")
	return cmd
}

// checkInit refuses flags that would make a file which does not load.
func checkInit(name, command, image string) error {
	s := api.Service{Name: cmp.Or(name, "app"), Command: cmp.Or(command, "app"), Image: image}
	s.SetDefaults()
	if fields := api.FieldsOf(s.Validate()); len(fields) > 0 {
		fields[0].Field = "--" + fields[0].Field
		return &fields[0]
	}
	return nil
}

// imageApp returns a service that runs an image, and has its name.
func imageApp(image, command string) (found detect.App) {
	repository, _, _ := strings.Cut(image, "@")
	name, _, _ := strings.Cut(path.Base(repository), ":")
	if found.Name = nameFrom(name); api.ValidDigest(image) {
		found.Name = nameOfDirectory(".")
	}
	if api.ReservedName(found.Name) {
		found.Name = "app"
	}
	found.Image, found.Command = image, command
	return found
}

// detectApp returns the app that runs the command, or without one the app in dir.
func (a *app) detectApp(ctx context.Context, dir, command string) (found detect.App) {
	find := detect.InPath(ctx, a.getenv("PATH"), dir)
	if runtime.GOOS != "linux" {
		find = filepath.Base // the server is another machine, with other paths
	}
	if command == "" {
		found = detect.InDirectory(dir, find)
	} else {
		found.Command = detect.WithPath(command, find)
	}
	if found.Command == "" && exists(filepath.Join(dir, "Dockerfile")) {
		found.Notes = append(found.Notes, detect.UseImage)
	}
	found.Name = nameOfDirectory(".")
	if found.Kind != "" || api.ReservedName(found.Name) {
		found.Name = strings.ReplaceAll(found.Name, "_", "-") // Django and others refuse _ in a host name
	}
	return found
}

func (a *app) printInit(file string, found *detect.App) error {
	if a.json {
		result := map[string]string{
			"file": file, "service": found.Name, "kind": found.Kind, "command": found.Command,
			"first": strings.Join(found.First, "\n"), "notes": strings.Join(found.Notes, "\n"),
		}
		if found.Image != "" {
			result["image"] = found.Image
		}
		return a.printJSON(result)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "wrote %s with service %s\n", file, found.Name)
	if found.Kind != "" {
		fmt.Fprintf(&b, "found %s: %s\n", found.Kind, cleanText(found.Command))
	}
	for _, text := range found.Notes {
		fmt.Fprintf(&b, "note: %s\n", cleanText(text))
	}
	for _, text := range found.First {
		fmt.Fprintf(&b, "first: %s\n", cleanText(text))
	}
	if found.Command == "" && found.Image == "" {
		return a.printf("%sfound no app here, so the service is commented out\nnext: remove each # before it, give it a command, then '%s'\n", &b, serveLine(file))
	}
	return a.printf("%s%s", &b, nextStep(file, found.Image != ""))
}

func serveLine(file string) string {
	if file == "tenement.toml" {
		return "ten serve"
	}
	return "ten serve --config " + file
}

// nextStep says how to run a new file. Images need a server that is root.
func nextStep(file string, images bool) string {
	text := "next: '" + serveLine(file) + "'"
	if images {
		text += " as root"
	}
	if file == "tenement.toml" {
		text += " runs it here; 'ten deploy' sends it to a running server"
	}
	return text + "\n"
}

// writeNew writes a file that must not exist yet.
func writeNew(path string, text []byte) error { return writeNewAs(path, text, 0o644) }

func writeNewAs(path string, text []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return &hintError{
			err:  fmt.Errorf("write %s: it exists already", path),
			hint: "edit it, or write another one with --config FILE",
		}
	}
	if err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

// nameOfDirectory makes a service name from the name of a directory. The releases of an app, as in
// notes/current and notes/releases/20260102, get the app's name.
func nameOfDirectory(dir string) string {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "app"
	}
	switch parent, name := filepath.Dir(dir), filepath.Base(dir); {
	case filepath.Base(parent) == "releases":
		dir = filepath.Dir(parent)
	case name == "current" || name == "latest":
		dir = parent
	}
	return nameFrom(filepath.Base(dir))
}

func nameFrom(text string) string {
	out := []byte{}
	for i := range len(text) {
		c := text[i]
		switch {
		case 'A' <= c && c <= 'Z':
			c += 'a' - 'A'
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9', c == '_', c == '-':
		default:
			c = '-'
		}
		if (c == '-' || c == '_') && (len(out) == 0 || out[len(out)-1] == c) {
			continue
		}
		if len(out) < api.MaxNameLen {
			out = append(out, c)
		}
	}
	for len(out) > 0 && (out[len(out)-1] == '-' || out[len(out)-1] == '_') {
		out = out[:len(out)-1]
	}
	if len(out) == 0 {
		return "app"
	}
	return string(out)
}
