package node

import (
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
)

// Settings are those that one node runs with.
type Settings struct {
	Settings []Setting `json:"settings"`
	Data     string    `json:"data" doc:"the absolute path of the data directory"`
}

// Setting has its values as the file of settings takes them.
type Setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	AtStart string `json:"at_start"`
	Live    bool   `json:"live" doc:"it can be changed without a restart"`
	Help    string `json:"help"`
}

// live gives the settings in force, which nobody may write to. Config stays what the node was started with.
func (n *Node) live() *config.Config { return n.cluster.settings.Load() }

func (n *Node) describeSettings() (all []Setting) {
	now, first := n.live().Values(), n.Config.Values()
	for _, k := range config.Keys() {
		all = append(all, Setting{k.Name, now[k.Name], first[k.Name], k.Live(), k.Help})
	}
	return all
}

func (n *Node) listSettings(*http.Request) (Settings, error) {
	data, err := filepath.Abs(n.Config.Data)
	return Settings{n.describeSettings(), data}, err
}

// changeSetting answers POST /v1/settings/NAME?value=TEXT.
func (n *Node) changeSetting(r *http.Request) (Setting, error) {
	name, query := r.PathValue("name"), r.URL.Query()
	switch {
	case !query.Has("value"):
		return Setting{}, wire.Errorf(wire.CodeInvalid, "say the new value in the query: ?value=…")
	case name == "log_level" && n.LogLevel == nil:
		return Setting{}, wire.Errorf(wire.CodeInvalid, "log_level: the program that runs this node keeps the log")
	}
	n.tuning.Lock()
	defer n.tuning.Unlock()
	next, err := n.live().Changed(name, query.Get("value"))
	if err != nil {
		return Setting{}, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	n.logger.Warn("a setting is changed until the next start", "name", name, "from", n.live().Values()[name], "to", next.Values()[name])
	n.tune(next)
	all := n.describeSettings()
	return all[slices.IndexFunc(all, func(s Setting) bool { return s.Name == name })], nil
}

// tune hands the live settings to the parts that go by them. REQUIRES: tuning, or the doors are not open yet.
func (n *Node) tune(c *config.Config) {
	n.cluster.settings.Store(c)
	n.coordinator.SetTimeouts(coordinator.Timeouts{
		Write: time.Duration(c.WriteRequestTimeout), Read: time.Duration(c.ReadRequestTimeout), Range: time.Duration(c.RangeRequestTimeout),
	})
	n.hints.SetLimits(hints.Limits{MaxBytes: c.MaxHintsSizePerHost, MaxAge: time.Duration(c.MaxHintWindow), BytesPerSecond: c.HintedHandoffRate})
	n.giver.Throttle.Store(c.StreamThroughput)
	n.batches.SetThrottle(c.BatchlogReplayRate)
	n.repairer.SetThrottle(c.AntiEntropyThrottle)
	n.activity.SetSlow(time.Duration(c.SlowQueryTimeout))
	n.doors.engine.SetGuardrails(&c.Guardrails)
	n.doors.engine.SetTraceProbability(float64(c.TraceProbability))
	var level slog.Level
	if n.LogLevel != nil && level.UnmarshalText([]byte(c.LogLevel)) == nil {
		n.LogLevel.Set(level)
	}
}
