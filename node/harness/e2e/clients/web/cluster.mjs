// What runWeb in web_test.go tells both programs.
import assert from 'node:assert/strict';

export const {run, tell, eventually, figure} = (await import(process.env.CHECKS)).default;
export const nodes = process.env.NODES.split(' ');
export const basic = (role, password) => 'Basic ' + Buffer.from(`${role}:${password}`).toString('base64');
export const admin = basic('admin', process.env.PASSWORD);
export const annsPassword = 'choose a long one';

// rows runs a statement on the last node.
export async function rows(cql) {
  const response = await fetch(nodes[2] + '/v1/query', {
    method: 'POST', headers: {Authorization: admin, 'Content-Type': 'application/json'}, body: JSON.stringify({cql}),
  });
  const answer = await response.json();
  assert(response.ok, `${cql}: ${answer.detail}`);
  return answer.rows;
}
