package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// runByPorts lists the cluster tests that pass with all nodes on 127.0.0.1. The others take a node's Address for an IP
// address with the default ports, or have not been tried, and are skipped on a machine with only that address.
var runByPorts = strings.Fields(`
	TestAJoinKeepsWhatOneReplicaHolds TestAJoiningNodeReceivesItsRanges TestAKeyedStatementIsNotRunTwice
	TestBackupIsIncrementalAndChecked TestBackupsOfEarlierFormats TestCommitlogPeriodic TestCopyBack
	TestCopyOptionsOfCqlsh TestEveryRouteHonoursOrRefusesAKey TestFoundersFormOneCluster TestFoundersShowOnePassword
	TestGeneratedFiles TestGrowFromOne TestHTTP TestImport TestImportAroundTheSwitch TestImportFormats
	TestImportOfAListThatEndsMeanwhile TestLoad TestLoadRejects TestRepairByItself TestReplicationFollowsAlter
	TestRequestsWithAKeyAreDoneOnce TestRow29LoggedBatches TestRowsThatAMoveDeletedAreRestored TestSIGTERMDrains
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

// cqlHost returns the HOST of a command that speaks CQL.
func cqlHost(n *localcluster.Node) string { return hostOf(n, "native_transport_port") }

// httpHost returns the HOST of a command that uses the HTTP API.
func httpHost(n *localcluster.Node) string { return hostOf(n, "http_port") }

func hostOf(n *localcluster.Node, port string) string {
	if n.Address == n.IP {
		return n.IP
	}
	return n.Endpoint(port)
}
