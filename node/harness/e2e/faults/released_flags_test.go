package faults

import (
	"cmp"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// releasedFlag is a flag in the help of the last release. A switch has no placeholder.
type releasedFlag struct{ name, placeholder string }

var flagInHelp = regexp.MustCompile(`(?m)^  --([a-z-]+)(?:, --?[\w.-]+)*(?: ([A-Z]\S*))?(?:  |$)`)

// connectionFlags are not varied, so that no command reaches anything but the test's node.
var connectionFlags = strings.Fields("host port http-port exclude-node " +
	"username password password-file tls-ca tls-cert tls-key")

func releasedFlags(t *testing.T, command string) (flags []releasedFlag) {
	help, err := exec.CommandContext(t.Context(), *upgradeFrom, append(strings.Fields(command), "--help")...).Output()
	for _, m := range flagInHelp.FindAllStringSubmatch(string(help), -1) {
		if !slices.Contains(connectionFlags, m[1]) {
			flags = append(flags, releasedFlag{m[1], m[2]})
		}
	}
	if err != nil || len(flags) == 0 {
		t.Fatalf("%s --help names no flags: %v\n%s", command, err, help)
	}
	return flags
}

// flagValues has two values for a flag, by its name or its placeholder. The second fits the invocations' tables and
// files. Any other flag gets the values a and b.
var flagValues = map[string]string{
	"N": "2 1", "LINE": "2 1", "SIZE": "1GiB 0", "DIR": "missing .", "TIME": "2h 1h", "UNIT": "ms s",
	"COLUMNS": "v id", "NAMES": "v,p,id id,p,v", "KEYSPACE.TABLE": "ks.u ks.t", "TABLE": "u t", "TABLES": "ks.u ks.t",
	"SELECT": "SELECT*FROM/**/ks.u SELECT*FROM/**/ks.t", "FIRST:LAST": "-5:5 0:9000000000000000000",
	"FORMAT": "tsv csv", "POLICY": "reject null", "CHARACTER": "; ,", "SEPARATOR": ", .",

	"dates": "mdy dmy", "quote": `' "`, "names": "keep snake", "escape": "backslash none", "encoding": "utf-16 utf-8",
	"last-line": "3 2", "keyspace": "other ks", "as": "ks.a ks.b", "to": "-1h latest", "key-file": "in.missing in.key",
	"unless-since":         "2001-01-01T00:00:00Z 2002-01-01T00:00:00Z",
	"older-than-timestamp": "2001-01-01T00:00:00Z 2099-01-01T00:00:00Z",
}

// invocation is a typical use of a command. It appends some flags to the command's own.
type invocation func(w *workplace, flags ...string)

func loadInvocation(words, name, content string) invocation {
	return func(w *workplace, flags ...string) {
		w.nodedb("load "+w.input(name, content)+" "+words, flags...)
	}
}

func plainInvocation(words string) invocation {
	return func(w *workplace, flags ...string) { w.nodedb(words, flags...) }
}

// keyFlags returns the flag for encryption, if it is among some flags. All commands on one destination need it.
func keyFlags(flags []string) []string {
	return slices.DeleteFunc(slices.Clone(flags), func(flag string) bool { return flag != "--key-file=in.key" })
}

func afterBackup(words string) invocation {
	return func(w *workplace, flags ...string) {
		w.nodedb("backup backups ks", keyFlags(flags)...)
		w.nodedb(words, flags...)
	}
}

func afterSnapshots(words string) invocation {
	return func(w *workplace, flags ...string) {
		for _, name := range []string{"a", "b"} {
			w.must(w.node.PostJSON(w.t.Context(), "/v1/snapshots/"+name+"/take?table=ks", new(any)))
		}
		w.nodedb(words, flags...)
	}
}

// invocations has the uses of each command. A flag is compared in the first use that accepts it.
var invocations = map[string][]invocation{
	"load": {
		loadInvocation("--table ks.t", "csv", "id,p,v\n1,NA,b\n3,three,c\n"),
		loadInvocation("--table ks.t", "csv", "1,NA,b\n3,three,c\n"),
		loadInvocation("--table ks.new --create", "csv", "id,Born On,v\n1,31/01/2024,b\n3,01/02/2024,c\n"),
		loadInvocation("--keyspace ks", "lp", "cpu,host=a v=1 1700000000\n"),
	},
	"unload":        {plainInvocation("unload out.csv --table ks.t"), plainInvocation("unload out.csv")},
	"snapshot":      {plainInvocation("snapshot ks"), plainInvocation("snapshot")},
	"listsnapshots": {afterSnapshots("listsnapshots")},
	"clearsnapshot": {afterSnapshots("clearsnapshot -t b"), afterSnapshots("clearsnapshot")},
	"backup": {func(w *workplace, flags ...string) {
		afterSnapshots("backup backups")(w, flags...)
		w.nodedb("backup verify backups", keyFlags(flags)...)
	}},
	"backup list":   {afterBackup("backup list backups")},
	"backup verify": {afterBackup("backup verify backups")},
	"restore":       {afterBackup("restore backups ks.t --as ks.back")},
}

// flagPrograms give each flag of the last release twice, and with an empty value. A switch is just given.
func flagPrograms(t *testing.T) (programs []program) {
	for command, uses := range invocations {
		for _, f := range releasedFlags(t, command) {
			flag := "--" + f.name
			first, second, _ := strings.Cut(cmp.Or(flagValues[f.name], flagValues[f.placeholder], "a b"), " ")
			spellings := map[string][]string{"twice": {flag + "=" + first, flag + "=" + second}, "empty": {flag, ""}}
			if f.placeholder == "" {
				spellings = map[string][]string{"on": {flag}}
			} else if *upgradeFull {
				spellings["once"] = []string{flag + "=" + second}
			}
			for spelling, flags := range spellings {
				p := program{name: strings.ReplaceAll(command, " ", "-") + ":" + f.name + ":" + spelling}
				for _, use := range uses {
					p.forms = append(p.forms, func(w *workplace) {
						w.stock()
						w.define("CREATE TABLE ks.u (id int PRIMARY KEY)")
						w.input("key", strings.Repeat("1f", 32))
						use(w, flags...)
					})
				}
				programs = append(programs, p)
			}
		}
	}
	return programs
}
