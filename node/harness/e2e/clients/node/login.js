// login.js ADDRESS CA USER PASSWORD: prints the cluster's name, by TLS.
const { Client } = require('cassandra-driver');
const { readFileSync } = require('node:fs');

const [address, ca, username, password] = process.argv.slice(2);
const client = new Client({
  contactPoints: [address], localDataCenter: 'datacenter1', credentials: { username, password }, sslOptions: { ca: readFileSync(ca), rejectUnauthorized: true },
});
client.execute('SELECT cluster_name FROM system.local').then((r) => console.log(r.first().cluster_name)).finally(() => client.shutdown());
