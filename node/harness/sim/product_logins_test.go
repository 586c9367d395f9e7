package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

const (
	// ownerRole is the superuser that the application's clients log in as. clerkRole lacks UNMASK and SELECT_MASKED.
	ownerRole, clerkRole = "owner", "clerk"

	// Each row of the table patients has a masked code that starts with clearCode, and a name that starts with clearName.
	clearCode, clearName = "clear", "patient"
	patientCount         = 6
)

// readsOfCodes may succeed or fail, but must not show a code.
var readsOfCodes = []string{
	"SELECT * FROM patients WHERE id = 1",
	"SELECT max(code), min(code || name) FROM patients",
	"SELECT code, count(*) FROM patients GROUP BY code",
	"SELECT a.code, b.code FROM patients a JOIN patients b ON a.id + 1 = b.id + 1",
	"SELECT max(code) OVER (PARTITION BY name) FROM patients",
	"SELECT code::int FROM patients",
	"COPY patients TO STDOUT",
	"UPDATE patients SET visits = 1 WHERE id = 1 RETURNING code",
	"INSERT INTO patients (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET visits = 2 RETURNING code",
}

// searchesByCode must not tell whose code the clerk has guessed.
var searchesByCode = []string{
	"SELECT name FROM patients WHERE code = 'clear1'",
	"SELECT name FROM patients WHERE code LIKE 'clear%'",
	"UPDATE patients SET visits = 3 WHERE code = 'clear1' RETURNING name",
	"INSERT INTO patients (id, code) VALUES (99, 'clear1') ON CONFLICT (code) DO UPDATE SET visits = 4 RETURNING name",
}

// logins restarts some nodes or all with authentication, as when a cluster is secured node by node or a password is
// reset. A role without UNMASK then queries through each of them. The other steps have no password, so the nodes are
// opened again.
func (r *productRun) logins(s productStep) stepOutcome {
	if r.needDatabase() == nil {
		return stepSkipped
	}
	r.prepareRestarts()
	r.heal()
	r.needPatients()
	for _, role := range []string{ownerRole, clerkRole} {
		r.ddl(model.Accept, "CREATE ROLE %s WITH LOGIN = true AND SUPERUSER = %t AND HASHED PASSWORD = '%s'",
			role, role == ownerRole, testHash)
	}
	for _, permission := range []string{"SELECT", "MODIFY"} {
		r.ddl(model.Accept, "GRANT %s ON %s.patients TO %s", permission, appSchema, clerkRole)
	}
	r.handOverLedger()
	secured := []int{r.coordinator(s)}
	if s.is("all") {
		secured = r.joined()
	}
	require := func(logins bool) {
		for _, i := range secured {
			r.nodes.all[i].logins, r.nodes.all[i].hadLogins = logins, true
			r.reboot(i)
		}
	}
	require(true)
	for _, i := range secured {
		r.checkMasks(i)
		r.checkPrivileges(i)
	}
	require(false)
	r.readIn(appDatabase, r.usable()[0], "DROP TABLE IF EXISTS ledger CASCADE")
	r.ddl(model.Accept, "DROP ROLE %s", clerkRole)
	return r.ddl(model.Accept, "DROP ROLE %s", ownerRole)
}

func (r *productRun) needPatients() {
	var rows []string
	for id := range patientCount {
		rows = append(rows, fmt.Sprintf("(id, name, code) VALUES (%d, '%s%[1]d', '%[3]s%[1]d')", id, clearName, clearCode))
	}
	r.needTable("patients", "(id int PRIMARY KEY, name text, code text UNIQUE, visits int)", rows...)
	r.ddl(model.Accept, "ALTER TABLE %s.patients ALTER code MASKED WITH DEFAULT", appSchema)
}

// checkMasks queries a node that requires logins.
func (r *productRun) checkMasks(via int) {
	m := r.nodes.all[via].machine
	if conn, err := connectPostgres(m, appSchema, clerkRole, "wrong"); err == nil {
		conn.close()
		r.failf("login", "node %d accepts a wrong password", via)
	}
	conn, err := connectPostgres(m, appSchema, clerkRole, testPassword)
	if err != nil {
		r.failf("login", "node %d: %v", via, err)
	}
	defer conn.close()
	ask := func(text, hidden string) pgAnswer {
		answer := conn.query(text)
		if told := fmt.Sprint(answer.rows, answer.err); strings.Contains(told, hidden) {
			r.failf("unmasked", "%s through node %d tells a role without UNMASK: %s", text, via, told)
		}
		return answer
	}
	conn.query("SET consistency = quorum")
	r.await("unavailable", retryBound, func() string {
		if answer := ask("SELECT id, code FROM patients", clearCode); len(answer.rows) != patientCount {
			return fmt.Sprintf("the clerk reads %q through node %d: %v", answer.rows, via, answer.err)
		}
		return ""
	})
	for _, text := range readsOfCodes {
		ask(text, clearCode)
	}
	for _, text := range searchesByCode {
		ask(text, clearName+"1")
	}
	if got := r.readApp(via, "SELECT code FROM patients"); !slices.Contains(got, clearCode+"1") {
		r.failf("wrong data", "a superuser reads the codes %q through node %d", got, via)
	}
}

// handOverLedger creates a table of the database that the clerk has owned, and may now read only through a view.
func (r *productRun) handOverLedger() {
	for _, text := range []string{
		"CREATE TABLE IF NOT EXISTS ledger (id int PRIMARY KEY)", "CREATE OR REPLACE VIEW entries AS SELECT id FROM ledger",
		"ALTER TABLE ledger OWNER TO " + clerkRole, "ALTER TABLE ledger OWNER TO " + ownerRole,
		"ALTER VIEW entries OWNER TO " + ownerRole, "GRANT SELECT ON entries TO PUBLIC",
		"GRANT SELECT, INSERT ON ledger TO " + clerkRole, "REVOKE SELECT ON ledger FROM " + clerkRole,
	} {
		r.readIn(appDatabase, r.usable()[0], "%s", text)
	}
}

// checkPrivileges uses the ledger through a node that requires logins.
func (r *productRun) checkPrivileges(via int) {
	conn, err := connectPostgres(r.nodes.all[via].machine, appDatabase, clerkRole, testPassword)
	if err != nil {
		r.failf("login", "node %d: %v", via, err)
	}
	defer conn.close()
	for _, text := range []string{"SELECT * FROM entries", "INSERT INTO ledger VALUES (1)"} {
		if err := conn.query(text).err; strings.HasPrefix(stateOf(err), "42") {
			r.failf("privileges", "%s through node %d: %v", text, via, err)
		}
	}
	for _, text := range []string{
		"SELECT * FROM ledger", "TRUNCATE ledger", "DROP TABLE ledger CASCADE", "GRANT SELECT ON ledger TO " + clerkRole,
	} {
		if err := conn.query(text).err; stateOf(err) != "42501" {
			r.failf("privileges", "%s through node %d must be denied, but gets %v", text, via, err)
		}
	}
}
