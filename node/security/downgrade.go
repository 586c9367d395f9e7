package security

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A node records which protections it runs with, and refuses to start without one of them unless allow_insecure is
// set. A lost configuration file or a forgotten flag would otherwise serve its rows and password hashes to anybody.

// keyProtections is the key of that record in the system key space. Its value is "none" or setting names with commas.
const keyProtections = "node/protections"

// ErrInsecure says that a node would start with less protection than it or its cluster had.
var ErrInsecure = errors.New("refusing to start with less security than before")

// protection is a setting with the values that turn it fully on and off. "optional" is a deliberate step in between.
type protection struct{ setting, on, off string }

var protections = []protection{
	{"authenticator", "PasswordAuthenticator", "AllowAllAuthenticator"},
	{"authorizer", "CassandraAuthorizer", "AllowAllAuthorizer"},
	{"client_encryption", "required", "none"},
	{"internode_encryption", "all", "none"},
}

// CheckRecord refuses settings that turn off a protection of the last start. known is false if the directory has no
// record: it is new, or from an older release. It must be called before the node accepts any connection.
func (g *Guard) CheckRecord(store storeapi.System) (known bool, err error) {
	record, err := store.GetSystem(keyProtections)
	if err != nil {
		return false, err
	}
	had := strings.Split(string(record), ",")
	if record == nil && g.certificate == nil && wasStartedSecure(g.Config) {
		had = []string{"authenticator"}
	}
	var lost []string
	values := g.Config.Values()
	for _, p := range protections {
		if slices.Contains(had, p.setting) && values[p.setting] == p.off {
			lost = append(lost, p.setting+": "+p.on)
		}
	}
	if len(lost) == 0 {
		return record != nil, nil
	}
	return record != nil, g.refuse("this node last ran with " + strings.Join(lost, ", "))
}

// wasStartedSecure reports whether the data directory has the keys that --secure creates or requires.
func wasStartedSecure(c *config.Config) bool {
	_, err := os.Stat(filepath.Join(c.Data, "tls", certs.AuthorityCert))
	return err == nil
}

// CheckPeers refuses to start without logins if all the other members that answer require them. It is for a node
// without a record; one that has run open before is a member of a cluster that is being secured node by node.
func (g *Guard) CheckPeers(requireLogin []bool) error {
	if g.RequiresLogin() || len(requireLogin) == 0 || slices.Contains(requireLogin, false) {
		return nil
	}
	return g.refuse("the other nodes of this cluster require a login, and this one would not")
}

func (g *Guard) refuse(why string) error {
	if g.Config.AllowInsecure {
		g.Logger.Warn("starting with less security, because allow_insecure is set", "why", why)
		return nil
	}
	return fmt.Errorf("%w: %w: %s. Start it with --ca-key, --secure or those settings; to turn them off on purpose, add --allow-insecure",
		config.ErrConfig, ErrInsecure, why)
}

// Record stores the protections that this start has, once the checks have passed.
func (g *Guard) Record(store storeapi.System) error {
	on, values := []string{}, g.Config.Values()
	for _, p := range protections {
		if values[p.setting] == p.on {
			on = append(on, p.setting)
		}
	}
	record := strings.Join(on, ",")
	if record == "" {
		record = "none"
	}
	if old, err := store.GetSystem(keyProtections); err != nil || string(old) == record {
		return err
	}
	return store.PutSystem(storeapi.Pair{Key: keyProtections, Value: []byte(record)})
}
