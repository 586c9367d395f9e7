package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// machine is an address and a disk, on which a test starts and stops nodes.
type machine struct {
	*instance
	t        *testing.T
	address  string
	settings *config.Config
	disk     disk.FS
	lines    heardLines
	stopped  chan error
}

// newMachine places a machine at an address whose last number no other test of the package has.
func newMachine(t *testing.T, number int) *machine {
	m := &machine{t: t, settings: config.Default(), disk: disk.Memory()}
	m.settings.Data, m.address = "data", placeAt(m.settings, fmt.Sprintf("127.239.%d.%d", 1+os.Getpid()%250, number))
	t.Cleanup(m.stop)
	return m
}

// try stops the node if it runs, and starts it with a join list.
func (m *machine) try(seeds ...*machine) (err error) {
	m.stop()
	c := *m.settings
	for _, seed := range seeds {
		c.Join = append(c.Join, seed.address)
	}
	m.lines, m.stopped = make(heardLines, 10_000), make(chan error, 1)
	m.instance, err = startInstance(m.t.Context(), Options{
		Config: &c, FS: m.disk, Logger: slog.New(slog.NewTextHandler(m.lines, nil)), Progress: func(string) {},
		Fatal: func(err error) { m.stopped <- err },
	})
	return err
}

func (m *machine) start(seeds ...*machine) *machine {
	m.t.Helper()
	if err := m.try(seeds...); err != nil {
		m.t.Fatal(err)
	}
	return m
}

func (m *machine) stop() {
	if m.instance != nil {
		if err := m.Close(context.Background()); err != nil {
			m.t.Error(err)
		}
	}
}

func (m *machine) wipe() *machine {
	m.stop()
	m.disk = disk.Memory()
	return m
}

func (m *machine) addData() *machine {
	m.t.Helper()
	if _, _, err := m.cluster.ChangeSchema(m.t.Context(), &schema.Change{Op: schema.CreateRole, Name: "ann"}); err != nil {
		m.t.Fatal(err)
	}
	return m
}

func (m *machine) awaitStop(want error) {
	m.t.Helper()
	select {
	case err := <-m.stopped:
		if !errors.Is(err, want) {
			m.t.Fatalf("the node stopped with %v, want %v", err, want)
		}
	case <-time.After(time.Minute):
		m.t.Fatal("the node keeps serving")
	}
}

func (m *machine) wantClusterOf(other *machine) {
	m.t.Helper()
	if m.log.State().ClusterID != other.log.State().ClusterID {
		m.t.Error("the nodes are in two clusters")
	}
}

func TestANodeThatWasTriedAloneJoins(t *testing.T) {
	t.Parallel()
	seed, tried := newMachine(t, 1).start().addData(), newMachine(t, 2)
	for i, m := range []*machine{tried, newMachine(t, 3)} {
		m.settings.ClusterName, m.settings.Datacenter = []string{seed.Config.ClusterName, "trial"}[i], "trial"
		m.start()
		m.settings.ClusterName, m.settings.Datacenter = seed.Config.ClusterName, seed.Config.Datacenter
		m.start(seed, m).wantClusterOf(seed)
	}
	if kept, err := tried.disk.List("data/" + formerFolder); len(kept) != 1 {
		t.Errorf("the stores that were kept: %v, %v", kept, err)
	}
}

func TestASeedOfAnotherClusterComesUpLater(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	seed := newMachine(t, 11).start().addData()
	seed.stop()
	empty, used := newMachine(t, 12).start().start(seed), newMachine(t, 13).start().addData().start(seed)
	seed.start()
	used.lines.await(t, "the two share no data") // a single seed node may be a stray one
	if used.vitals().OtherCluster == "" {
		t.Error("doctor doesn't know of the other cluster")
	}
	empty.awaitStop(ErrRestart)
	empty.start(seed).wantClusterOf(seed)
	used.awaitStop(ErrOtherCluster)
	if err := used.try(seed); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("a restart: %v", err)
	}
	seed.stop()
	used.start(seed) // the refusal ends with its cause
}

func TestAnEmptyClusterGivesWayToItsSeedNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first := newMachine(t, 71).start()
	second := newMachine(t, 72).start(first)
	used := newMachine(t, 73).start().addData().start(second)
	second.awaitStop(ErrRestart)
	second.start(first).wantClusterOf(used)
	first.awaitStop(ErrRestart)
	first.start().wantClusterOf(used)
	if len(used.stopped) > 0 || !hasUserData(first.log.State()) {
		t.Error("the node with data has stopped, or the data is gone")
	}
}

func TestAReusedAddressDrawsNoClusterIn(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first, used := newMachine(t, 81).start(), newMachine(t, 83).start().addData()
	second := newMachine(t, 82).start(first)
	own := first.log.State().ClusterID
	if err := newSplitGuard(first.instance).save(origin{StoppedBy: second.address}); err != nil { // so the start looks there
		t.Fatal(err)
	}
	first.stop()
	second.wipe().start(used)
	if first.start().log.State().ClusterID != own {
		t.Error("a node has joined a cluster that no join list connects it to")
	}
}

func TestNewNodesInAnOldJoinListStopNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	seed := newMachine(t, 51)
	used := newMachine(t, 52).start().addData().start(seed)
	old := origin{Join: used.Config.Join, JoinSince: time.Now().Add(-newFor)}
	if err := newSplitGuard(used.instance).save(old); err != nil {
		t.Fatal(err)
	}
	used.stop()
	newMachine(t, 53).start(seed.start()).runs("", "CREATE DATABASE app")
	used.start(seed).lines.await(t, "the two share no data")
}

func TestAnUpgradeStopsNoNodeWithAnOldJoinList(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	seed, used := newMachine(t, 61).start(), newMachine(t, 62).start().addData()
	second := newMachine(t, 63).start(seed)
	second.runs("", "CREATE DATABASE app")
	if err := used.engine.PutSystem(storeapi.Pair{Key: keyOrigin}); err != nil { // as release 0.7.0 leaves a store
		t.Fatal(err)
	}
	for range 2 {
		used.start(seed).lines.await(t, "the two share no data")
	}
	if err := used.try(seed, second); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("a start with a new join list: %v", err)
	}
}

func TestANodeWithDataDoesNotJoin(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	seed, used := newMachine(t, 21).start().addData(), newMachine(t, 22).start().addData()
	if err := used.try(seed); !errors.Is(err, ErrOtherCluster) || !strings.Contains(err.Error(), seed.address) {
		t.Errorf("a start with join: %v", err)
	}
	if !hasUserData(used.start(used).log.State()) || len(seed.stopped) > 0 {
		t.Error("the data is gone, or the seed node has stopped")
	}
}

func TestAWipedFirstNodeStaysOutOfService(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first := newMachine(t, 31).start()
	second := newMachine(t, 32).start(first.addData())
	first.wipe().settings.ReuseAddress = true
	first.start().addData().settings.ReuseAddress = false
	first.start().awaitStop(ErrOtherCluster)
	second.start(first) // neither its uptime nor a call tells of the lost disk now
	if err := first.try(); !errors.Is(err, ErrOtherCluster) || !errors.Is(err, config.ErrConfig) {
		t.Errorf("a restart: %v", err)
	} else if !strings.Contains(err.Error(), "nodedb recover") {
		t.Errorf("one of two nodes can't be replaced: %v", err)
	}
	second.stop()
	first.start()
	if len(first.stopped) > 0 {
		t.Error("the refusal has outlived the other cluster")
	}
}

func TestAStrayNodeStopsNoSingleNodeWithData(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	first := newMachine(t, 41).start()
	stray := newMachine(t, 42).start(first.addData())
	stray.stop()
	first.wipe().start().addData()
	stray.start(first)
	first.lines.await(t, "keeps serving its own data")
	if len(first.stopped)+len(stray.stopped) > 0 {
		t.Error("a node has stopped")
	}
}

func TestAnEmptyClusterClaimsNoData(t *testing.T) {
	if got := prospect(&metalog.State{Catalog: schema.Empty()}); !strings.Contains(got, "has no data, and gives way") {
		t.Error(got)
	}
}

func TestLosingTheOnlyVoterNeedsRecovery(t *testing.T) {
	for voters, want := range map[int]bool{1: true, 2: true, 3: false} {
		if got := needsRecovery(metalog.OtherCluster{State: &metalog.State{Voters: make([]vnodes.HostID, voters)}}); got != want {
			t.Errorf("%d voters: got %t", voters, got)
		}
	}
}

func TestEvidenceOfALostDisk(t *testing.T) {
	for _, c := range []struct {
		age, uptime   time.Duration
		quorate, lost bool
	}{
		{time.Hour, time.Hour + 1, false, true},
		{time.Second, time.Second - 1, false, false},
		{newFor - 1, time.Second, true, true},
		{newFor, 2 * newFor, true, false},
		{unknownUptime - 1, 0, false, true},
		{unknownUptime, 0, false, false},
	} {
		e := encounter{OtherCluster: metalog.OtherCluster{Quorate: c.quorate, Uptime: c.uptime}}
		if e.wasThereBefore(c.age) != c.lost {
			t.Errorf("wrong verdict for %+v", c)
		}
	}
}
