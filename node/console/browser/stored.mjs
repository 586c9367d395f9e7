// Stored text is shown as it is stored: nothing in it is invisible, and nothing reorders the text around it.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

const shownAs = [
  ['invoice\u202efdp.exe', 'invoice\\u202efdp.exe'],
  ['left\rright', 'left\\rright'],
  ['one\r\ntwo\tthree', 'one\\r↵two→three'],
  ['\x1b[31m\x7f', '\\x1b[31m\\u007f'],
  ['ad\u200bmin ad\u200dmin no\u00a0break', 'ad\\u200bmin ad\\u200dmin no\\u00a0break'],
  ['  two  spaces ', '  two  spaces '],
  ['👩‍💻 می‌خواهم', '👩‍💻 می‌خواهم'],
];

export default async function (context) {
  const {page, open, execute, run, column, result, see, inspect} = helpers(context);
  await execute(`CREATE TABLE nyc.texts (id int PRIMARY KEY, v text, "a\u202eb" int) WITH comment = 'c\u202ed'`);
  for (const [id, [text]] of shownAs.entries()) await execute(`INSERT INTO nyc.texts (id, v) VALUES (${id}, '${text}')`);
  await open('Query');
  await run('SELECT v FROM nyc.texts ORDER BY id', /^7 rows/);
  assert.deepEqual(await column(1), shownAs.map(([, shown]) => shown));
  assert.equal(await result.locator('.spaces').count(), 3);
  await result.getByRole('gridcell', {name: 'three'}).click();
  await inspect('query-stored');
  const copied = await result.locator('.cell-detail').evaluate(detail => {
    const clipboardData = new globalThis.DataTransfer();
    globalThis.getSelection().selectAllChildren(detail);
    detail.dispatchEvent(new globalThis.ClipboardEvent('copy', {clipboardData}));
    return clipboardData.getData('text/plain');
  });
  assert.equal(copied, shownAs[2][0]);

  await page.evaluate("location.hash = 'table?name=nyc.texts'");
  for (const text of ['a\\u202eb', 'c\\u202ed']) await see(text);
  await open('Tables');
  await execute('DROP TABLE nyc.texts');
}
