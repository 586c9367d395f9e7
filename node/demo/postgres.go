package demo

import "fmt"

// postgresPorts are tried in this order, because the machine may run a PostgreSQL of its own.
var postgresPorts = []int{5432, 15432, 25432}

// openPostgresPort gives the nodes the first of postgresPorts that is free for all. If none is, they run without one.
func (d *demo) openPostgresPort() {
	for _, port := range postgresPorts {
		if d.cluster.Ports = map[string]int{"postgres_port": port}; d.cluster.CheckFree() == nil {
			return
		}
	}
	d.cluster.Ports = nil
}

// psqlCommand is for the banner.
func (d *demo) psqlCommand() string {
	if d.cluster.Port("postgres_port") == 0 {
		return fmt.Sprintf("none, because the ports %v are in use", postgresPorts)
	}
	first := d.cluster.Nodes[0]
	return fmt.Sprintf("psql -h %s -p %d -d %s", first.IP, first.Port("postgres_port"), Keyspace)
}
