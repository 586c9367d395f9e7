// Protects the statements of a transaction from running on their own. A transaction is one request, so a write between
// BEGIN and ROLLBACK that was sent alone would be permanent.
import {keepForTab, recall} from './query-library.js';
import {blockOf, changesRows, codeTokens, endsTransaction, wordOf} from './query-text.js';

/** The database that has the keyspaces as its schemas. */
export const defaultDatabase = 'nodedb';

/**
 * Returns the settings for a statement. Only a request that names a database can be a SQL transaction.
 * @param {string} text
 * @param {QuerySettings} settings
 */
export const settingsFor = (text, settings) =>
  blockOf(text)?.kind === 'sql' ? {...settings, database: settings.database || defaultDatabase, language: 'sql'} : settings;

export class TransactionGuard {
  /** Whether the user has run a BEGIN without its end, and so may believe that ROLLBACK can still undo a write. */
  #begun = recall('sessionStorage', 'begun', false);

  /** @param {boolean} begun */
  #setBegun(begun) {
    keepForTab('begun', (this.#begun = begun));
  }

  /**
   * Returns what to report in place of running a statement, or undefined if it may run.
   * @param {Piece} piece
   * @param {string} prefix such as "EXPLAIN "
   * @returns {{message: string, failed: boolean} | undefined}
   */
  check({text, inTransaction}, prefix) {
    /** @param {string} advice */
    const refuse = advice => ({message: `Nothing was run. ${advice}`, failed: true});
    const block = blockOf(text);
    const verb = wordOf(codeTokens(text)[0]);
    if (block && block.kind !== 'batch' && !inTransaction) {
      if (prefix) return refuse('Explain and Analyze work on a single statement, and this is a transaction.');
      this.#setBegun(!block.complete);
      if (block.complete) return undefined;
      return refuse('The editor runs a transaction as a whole. Add its statements and COMMIT or ROLLBACK, and run it again.');
    }
    if (this.#begun && endsTransaction(text)) {
      this.#setBegun(false);
      const message = 'The unfinished transaction has ended. None of its writes were run.';
      return {message, failed: verb === 'commit' || verb === 'end'};
    }
    if ((verb === 'select' && !changesRows(text)) || (prefix === 'EXPLAIN ' && verb !== 'explain')) return undefined;
    if (inTransaction) return refuse('The selection is part of a transaction. Select all of it, from BEGIN to its end.');
    if (!this.#begun) return undefined;
    return refuse(
      'You ran BEGIN earlier, and ROLLBACK could not undo this statement. ' +
        'Run the whole transaction at once, from BEGIN to COMMIT, or run ROLLBACK to end it.',
    );
  }
}
