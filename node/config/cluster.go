package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// allSettings stands for every setting in ignore_cluster_settings.
const allSettings = "all"

// maxClusterValue bounds a value in the metadata log, in bytes.
const maxClusterValue = 4 << 10

// secretSettings hold a secret, or lead to one.
var secretSettings = []string{"ca_key", "tls_key", "encryption_key_file", "encryption_key_command", "otlp_headers"}

// ownSettings are a node's addresses, paths and identity, and what applies to one start. All ports are its own too.
var ownSettings = strings.Fields(`cluster_name listen advertise advertise_client advertise_http http_allowed_hosts join
	data tablespaces init_scripts audit_log tls_cert tls_ca tls_san backup_destination otlp_endpoint
	datacenter rack weight num_tokens bootstrap_expect ignore_dead_nodes replace reuse_address rebalance hold_upgrade
	accept_data_loss accept_outdated_data native_transport_port_ssl ignore_cluster_settings`)

// Own reports whether the setting is a node's own, so that nodes are expected to differ in it.
func (k Key) Own() bool {
	return strings.HasSuffix(k.Name, "_port") || slices.Contains(ownSettings, k.Name) || slices.Contains(secretSettings, k.Name)
}

// ForCluster returns a value in the form in which the cluster stores it, or why the cluster cannot have it.
//
// The cluster has only live settings. So a value shows its effect at once, when it can still be taken back, and not
// weeks later in a restart. And a node reads the other settings before it can read the metadata log.
func (c *Config) ForCluster(name, text string) (string, error) {
	if err := Known(name); err != nil {
		return "", err
	}
	k := Key{Name: name}
	remedy := "set it in each node's configuration file, or with --" + k.Flag()
	switch {
	case slices.Contains(secretSettings, name):
		return "", fmt.Errorf("%s is or names a secret, and the cluster's settings are copied to all nodes and backups; %s", name, remedy)
	case k.Own():
		return "", fmt.Errorf("%s is each node's own, like all addresses, paths and what identifies a node; %s", name, remedy)
	case !k.Live():
		return "", fmt.Errorf("changing %s needs a restart, and the cluster has only settings that take effect at once; %s", name, remedy)
	case len(text) > maxClusterValue:
		return "", fmt.Errorf("%s: expected at most %d bytes, got %d", name, maxClusterValue, len(text))
	}
	next, err := c.Changed(name, text)
	if err != nil {
		return "", err
	}
	return next.Values()[name], nil
}

func (c *Config) validateIgnored() error {
	for _, name := range c.IgnoreClusterSettings {
		if err := Known(name); err != nil && name != allSettings {
			return fmt.Errorf("%w: ignore_cluster_settings: expected names of settings, or all: %w", ErrConfig, err)
		}
	}
	return nil
}

// noteSource records that the source which Load is reading has given these settings their values.
func (c *Config) noteSource(names ...string) {
	if c.reading == "" {
		return
	}
	for _, name := range names {
		c.sources[name] = c.reading
	}
}

func (c *Config) sourceOf(name string) Source { return cmp.Or(c.sources[name], FromDefault) }
