package e2e

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// reserved keeps the listener by which this process holds 127.N.0.0/16 from being collected.
var reserved atomic.Pointer[net.Listener]

// secondByte reserves a network that no other test process has, and returns its N.
var secondByte = sync.OnceValue(func() int {
	const first, networks, port = 100, 100, 7099
	var err error
	for i := range networks {
		n := first + (os.Getpid()+i)%networks
		var l net.Listener
		l, err = net.Listen("tcp", fmt.Sprintf("127.%d.0.1:%d", n, port)) // no cluster uses 127.N.0.0/24
		if err == nil || loopback.Alone() {                               // with one address, ownPorts keeps clusters apart
			reserved.Store(&l)
			return n
		}
	}
	panic(fmt.Sprintf("no loopback network is free: %v", err))
})

var prefixesUsed atomic.Int32

// NewPrefix returns the first three numbers of addresses that no other test uses.
func NewPrefix() string { return fmt.Sprintf("127.%d.%d", secondByte(), prefixesUsed.Add(1)) }

// runByPorts lists the cluster tests that pass with all nodes on 127.0.0.1. The others take a node's Address for an IP
// address with the default ports, or have not been tried, and are skipped on a machine with only that address.
var runByPorts = strings.Fields(`
	TestAJoinKeepsWhatOneReplicaHolds TestAJoiningNodeReceivesItsRanges TestAKeyedStatementIsNotRunTwice
	TestBackupIsIncrementalAndChecked TestBackupsOfEarlierFormats TestCommitlogPeriodic TestCopyBack
	TestCopyOptionsOfCqlsh TestEveryRouteHonoursOrRefusesAKey TestFoundersFormOneCluster TestFoundersShowOnePassword
	TestGeneratedFiles TestGrowFromOne TestHTTP TestImport TestImportAroundTheSwitch TestImportFormats
	TestImportOfAListThatEndsMeanwhile TestLoad TestLoadRejects TestRepairByItself TestReplicationFollowsAlter
	TestRequestsWithAKeyAreDoneOnce TestLoggedBatchesAreAtomicUnderKills TestRowsThatAMoveDeletedAreRestored TestSIGTERMDrains
	TestScheduledBackupRestoredAsFiles TestSchemaChangesFromAllNodesAtOnce TestSchemaChangesWhileANodeIsDown
	TestSettingsAreSpelled TestSettingsTakeEffect TestShell TestShellCopy TestSlowAndRunningQueries TestTableHistograms
	TestTheOnlyCopyIsGivenUpOnlyWhenAsked TestTraceProbability TestTwoKilledInOneMove TestUnload
`)

// ownPorts returns the ports of a new cluster: the defaults, unless all clusters share 127.0.0.1.
func ownPorts(t testing.TB) map[string]int {
	if !loopback.Alone() {
		return nil
	}
	if test, _, _ := strings.Cut(t.Name(), "/"); !slices.Contains(runByPorts, test) {
		loopback.Require(t)
	}
	const quarter = loopback.BlockSize / 4 // the most nodes
	first := loopback.Ports()
	return map[string]int{
		"native_transport_port": first, "http_port": first + quarter, "storage_port": first + 2*quarter, "gossip_port": first + 2*quarter + 1,
	}
}

// CQLHost returns the HOST of a command that speaks CQL.
func CQLHost(n *localcluster.Node) string { return hostOf(n, "native_transport_port") }

// HTTPHost returns the HOST of a command that uses the HTTP API.
func HTTPHost(n *localcluster.Node) string { return hostOf(n, "http_port") }

func hostOf(n *localcluster.Node, port string) string {
	if n.Address == n.IP {
		return n.IP
	}
	return n.Endpoint(port)
}
