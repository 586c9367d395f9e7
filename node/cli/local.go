package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes"
)

// installedConfig is where the packages put the node's settings.
const installedConfig = "/etc/nodedb/nodedb.yaml"

// localSettings returns the settings of the node on this machine: those of NODEDB_CONFIG or of the installed file, and
// of the environment.
func localSettings() *config.Config {
	settings, err := loadLocalSettings()
	if err != nil {
		stderr.Printf("nodedb: cannot read the local node's settings, so the default address is used: %v\n", err)
	}
	return settings
}

// loadLocalSettings returns the defaults with an error.
func loadLocalSettings() (*config.Config, error) {
	file := os.Getenv("NODEDB_CONFIG")
	if _, err := os.Stat(installedConfig); file == "" && !errors.Is(err, fs.ErrNotExist) {
		file = installedConfig
	}
	settings, err := config.Load(file, os.Environ(), nil)
	if settings == nil { // otherwise only validation failed, and the node may have had flags for that
		return config.Default(), err
	}
	return settings, nil
}

// localNode is localSettings for a command that connects to that node. If the node requires TLS and the user has set up
// none, it also has the command use the node's files.
func localNode() *config.Config {
	settings := localSettings()
	if me.TLS != nil || settings.ClientEncryption != "required" {
		return settings
	}
	found, files := me, security.CommandFiles(context.Background(), settings)
	if !isReadable(files.Key) { // the user may still log in by a password
		files.Cert, files.Key = "", ""
	}
	if err := openTLS(&found, files); err != nil {
		stderr.Printf("nodedb: the local node requires TLS, but its certificates cannot be read; trying without TLS: %v\n", err)
		return settings
	}
	useLogin(found)
	return settings
}

// addressOf returns HOST:PORT for a command's HOST argument, or else its --host. A port in the host wins over the flag.
// Without a host it is the node on this machine, of whose settings port selects one.
func addressOf(c *cli.Context, host, flag string, port func(*config.Config) int) string {
	if host = cmp.Or(host, c.String("host")); host != "" {
		warnOfOwnPort(c, host, flag)
		return config.WithPort(host, c.Int(flag))
	}
	local := localNode()
	if c.IsSet(flag) {
		return config.WithPort(local.LocalHost(), c.Int(flag))
	}
	return config.WithPort(local.LocalHost(), port(local))
}

// warnOfOwnPort reports a port flag that the port in an address overrides.
func warnOfOwnPort(c *cli.Context, address, flag string) {
	if _, own, _ := config.SplitAddress(address); own != 0 && own != c.Int(flag) {
		warnUnused(c, "on "+address+", which has its own port", flag)
	}
}

// nodeAddress is addressOf for the HTTP API.
func nodeAddress(c *cli.Context, host string) string {
	return addressOf(c, host, "http-port", func(s *config.Config) int { return s.HTTPPort })
}

// cqlAddress is addressOf for CQL.
func cqlAddress(c *cli.Context, host string) string {
	return addressOf(c, host, "port", func(s *config.Config) int { return s.NativeTransportPort })
}

// memberAt returns the address under which the ring lists the node that answers at host. It fails unless host
// stands for this one node: the name of a service must not decommission whichever node happens to answer.
func memberAt(c *cli.Context, host string) (string, error) {
	var s api.Status
	if err := callNode(c, http.MethodGet, host, "/v1/ring", &s); err != nil {
		return "", err
	}
	i := slices.IndexFunc(s.Nodes, func(n api.RingNode) bool { return n.HostID == s.Self })
	name, _, _ := config.SplitAddress(host)
	if i < 0 { // the node is not in the ring
		return name, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	ips, err := network.SystemLookup(ctx, name)
	if err != nil {
		return "", err
	}
	self := s.Nodes[i]
	isOther := func(ip netip.Addr) bool {
		has := func(endpoint string) bool { return vnodes.ParseAddress(endpoint).Addr() == ip.Unmap() }
		return !ip.IsLoopback() && !slices.ContainsFunc([]string{self.PeerAddress, self.CQLAddress, self.HTTPAddress}, has)
	}
	if slices.ContainsFunc(ips, isOther) {
		return "", usage("%s may refer to several nodes; use the advertised HTTP address of one node, such as %s", host, self.HTTPAddress)
	}
	return self.Address, nil
}
