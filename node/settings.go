package node

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
)

// liveSettings passes the cluster's settings to the node, and the node's to its parts. Each part gets them before it
// begins to work: otherwise a restart could drop hints or snapshots that the cluster's values keep.
type liveSettings struct {
	*config.Current
	logger *slog.Logger
}

// openSettings wires the parts that exist before the metadata log does.
func openSettings(n *instance) liveSettings {
	fixed := map[string]string{}
	if n.LogLevel == nil {
		fixed["log_level"] = "the program that embeds this node controls logging"
	}
	s := liveSettings{config.NewCurrent(n.Config, fixed), n.logger}
	s.Watch(func(c *config.Config) {
		n.cluster.settings.Store(c)
		setThrottles(n.jobs.Pacer, c)
		n.activity.SetSlow(time.Duration(c.SlowQueryTimeout))
		var level slog.Level
		if n.LogLevel != nil && level.UnmarshalText([]byte(c.LogLevel)) == nil {
			n.LogLevel.Set(level)
		}
	})
	n.metrics.GaugeFunc("nodedb_cluster_settings_unused", "Settings of the cluster whose value this node does not use.",
		func() float64 { return float64(s.Unused()) })
	return s
}

// follow puts the cluster's settings in force, and logs those that have changed.
func (s liveSettings) follow(st *metalog.State) {
	if st == nil {
		return
	}
	changed := s.Follow(st.Epoch, st.Settings.Values)
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		if v := changed[name]; v.Unused != "" {
			s.logger.Warn("this node does not use a setting of the cluster", "name", name, "value", v.Text, "why", v.Unused)
		} else {
			s.logger.Info("following a setting of the cluster", "name", name, "value", v.Text, "source", v.Source)
		}
	}
}

func (s liveSettings) tuneRequests(core *coordinator.Coordinator, store *hints.Store) {
	s.Watch(func(c *config.Config) {
		core.SetTimeouts(coordinator.Timeouts{
			Write: time.Duration(c.WriteRequestTimeout), Read: time.Duration(c.ReadRequestTimeout),
			Range: time.Duration(c.RangeRequestTimeout),
		})
		core.SetHotThreshold(c.HotPartitionThreshold)
		store.SetLimits(hints.Limits{MaxBytes: c.MaxHintsSizePerHost, MaxAge: time.Duration(c.MaxHintWindow)})
	})
}

func (s liveSettings) tuneStatements(engine *query.Engine) {
	s.Watch(func(c *config.Config) {
		engine.SetGuardrails(&c.Guardrails)
		engine.SetTraceProbability(float64(c.TraceProbability))
	})
}

// common returns the settings in which nodes are not expected to differ.
func (s liveSettings) common() map[string]config.Value {
	all := s.Values()
	maps.DeleteFunc(all, func(name string, v config.Value) bool { return config.Key{Name: name}.Own() && v.Unused == "" })
	return all
}
