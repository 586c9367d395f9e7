package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
)

// This file reads a list in --host, such as a,b,c.

// hostTimeout is how long a node of such a list may take to accept a connection.
const hostTimeout = 2 * time.Second

var (
	// useAllHosts are the commands that read the list themselves.
	useAllHosts = []string{"changes", "bench"}
	// useAnyHost are the commands, with their subcommands, for which any node of the cluster will do. The others act on or
	// report about the node that they ask, and refuse a list.
	useAnyHost = []string{
		"shell", "load", "unload", "import", "backup", "restore", "undrop", "changes", "undo", "status", "doctor", "hot",
		"tablespaces", "tombstones", "ring", "remove", "replication", "repair", "verify", "check-bucket", "access-key", "upgrade",
		"statements", "settings",
	}
)

// splitHosts returns the hosts in some lists with commas.
func splitHosts(lists ...string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(lists, ","), ",", " "))
}

// chooseHost replaces a list in --host by its first node that accepts a connection.
func (l *commandLine) chooseHost(c *cli.Context) error {
	list := c.String("host")
	if !strings.Contains(list, ",") {
		return nil
	}
	hosts := splitHosts(list)
	switch {
	case len(hosts) == 0:
		return usageWithHelp(c, "--host %q names no node", list)
	case slices.Contains(useAllHosts, l.command()):
		return nil
	case len(l.path) == 0 || !slices.Contains(useAnyHost, l.path[0]) || l.path[0] == "settings" && c.Bool("local"):
		return usageWithHelp(c, "--host %s is a list, but %s applies to one node: name that node", list, l.command())
	}
	port := c.Int("http-port")
	if l.path[0] == "shell" || l.path[0] == "unload" || l.path[0] == "import" || l.path[0] == "load" && !loadsLines(c) {
		port = cmp.Or(c.Int("port"), config.Default().NativeTransportPort)
	}
	var failures []error
	for _, host := range hosts {
		conn, err := net.DialTimeout("tcp", config.WithPort(host, port), hostTimeout)
		if err == nil {
			return errors.Join(conn.Close(), c.Set("host", host))
		}
		failures = append(failures, err)
	}
	return fmt.Errorf("no node in --host answers; check the addresses, and that the nodes are running:\n%w", errors.Join(failures...))
}
