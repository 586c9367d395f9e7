package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/monitor/profiler"
)

// profileTimeout is how long a node may take to send a profile, beyond the profile's duration.
const profileTimeout = time.Minute

// ProfileCommand is `nodedb profile`.
func ProfileCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name: "profile", Usage: "save a Go profile of a running node", ArgsUsage: "KIND [HOST[:PORT]]",
		Description: `KIND is cpu, heap, allocs, goroutine, mutex, block or trace. With --for, the kinds heap, allocs and
goroutine show the change during that time. The command requires a superuser.

Examples:
  nodedb profile cpu 127.0.0.2 --for 30s
  nodedb profile heap --output heap.pprof`,
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "for", Usage: "record for this `DURATION`, at most 2m",
				DefaultText: "10s for cpu, mutex and block; 1s for trace"},
			&cli.StringFlag{Name: "output", Usage: "write to this new `FILE` (default: nodedb-KIND-TIME.pprof)"},
			jsonFlag(), httpPort,
		},
		Action: saveProfile,
	}, 1, anyNode)
}

func saveProfile(c *cli.Context) error {
	if c.NArg() < 1 || c.NArg() > 2 {
		return usageWithHelp(c, "profile requires a KIND, such as cpu, and accepts one HOST")
	}
	kind, err := profiler.Lookup(c.Args().First())
	if err != nil {
		return usage("%v", err)
	}
	route, duration := "/v1/profile/"+kind.Name, kind.Default
	if c.IsSet("for") {
		if duration = c.Duration("for"); duration <= 0 || duration > profiler.MaxDuration {
			return usage("--for must be above 0 and at most %v; got %v", profiler.MaxDuration, duration)
		}
		route += fmt.Sprint("?seconds=", duration.Seconds())
	}
	tool := "pprof"
	if kind.Name == "trace" {
		tool = "trace"
	}
	ctx, stop := interruptible()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, duration+profileTimeout)
	defer cancel()
	file, err := writeOutput(c, kind.Name, tool, func(out io.Writer) error {
		body, err := openNode(ctx, c, http.MethodGet, c.Args().Get(1), route)
		if err != nil {
			return err
		}
		_, err = io.Copy(out, body)
		return errors.Join(err, body.Close())
	})
	if err != nil {
		return err
	}
	return printResult(c, object{"file": file, "kind": kind.Name, "seconds": duration.Seconds()}, func() {
		stdout.Printf("Saved the profile. Read it with: go tool %s %s\n", tool, file)
	})
}

// writeOutput creates the file of --output, or else one that is named after its subject and the time. It never
// overwrites a file, and removes its own if write fails.
func writeOutput(c *cli.Context, subject, extension string, write func(io.Writer) error) (name string, err error) {
	now := time.Now().UTC().Format("20060102-150405")
	name = cmp.Or(c.String("output"), fmt.Sprintf("nodedb-%s-%s.%s", subject, now, extension))
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", fmt.Errorf("%w; name another file with --output", err)
	}
	if err := errors.Join(write(file), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(name))
	}
	return name, nil
}
