// The options of /v1/load that say how a file is read: a form for all of them, and buttons for those that a message of
// the loader suggests. The loader names options as flags of `nodedb load`, such as "--dates dmy".
import {html} from './kit.js';
import {labelled} from './query-controls.js';

/** @type {Record<string, {label: string, hint?: string, value?: RegExp}>} value matches what a message can suggest */
const options = {
  header: {label: 'Header line', hint: 'a number, or none', value: /\d+(?:-\d+)?|none/},
  'last-line': {label: 'Last line', hint: 'a number, or end', value: /\d+|end/},
  columns: {label: 'Column names', hint: 'id,name,…'},
  names: {label: 'Name style', hint: 'keep or snake', value: /keep|snake/},
  dates: {
    label: 'Dates',
    hint: 'dmy, mdy, seconds, …',
    value: /(?:dmy|mdy|ymd)(?:-\d{4})?|digits|seconds|millis|micros|nanos|serial|raw/,
  },
  decimal: {label: 'Decimal separator', hint: '. or ,', value: /[.,]/},
  null: {label: 'Text for null', hint: "NA, or '' for empty", value: /NA|NULL|''/},
  delimiter: {label: 'Delimiter', hint: 'a character, or tab'},
  quote: {label: 'Quote character'},
  'keep-spaces': {label: 'Keep spaces after delimiters', hint: 'true or false', value: /(?:)/},
  escape: {label: 'Escapes', hint: 'none, backslash or cqlsh', value: /none|backslash|cqlsh/},
  encoding: {label: 'Encoding', hint: 'windows-1252, …', value: /[\w-]*[-_\d][\w-]*|gbk/},
  format: {label: 'Format', hint: 'csv, tsv or ndjson', value: /csv|tsv|ndjson/},
  sheet: {label: 'Sheet'},
  'short-rows': {label: 'Short rows', hint: 'null or reject', value: /null|reject/},
  'skip-unknown': {label: 'Skip unknown columns', hint: 'true or false', value: /(?:)/},
  'skip-nulls': {label: 'Nulls keep existing values', hint: 'true or false', value: /(?:)/},
  overwrite: {label: 'Overwrite rows with the same key', hint: 'true or false', value: /(?:)/},
  resume: {label: 'Resume a load that stopped', hint: 'true or false', value: /(?:)/},
  'max-rejects': {label: 'Limit of rejected rows', hint: '100'},
};

/** @param {() => void} onChange */
export function loadOptions(onChange) {
  const inputs = new Map(
    Object.entries(options).map(([name, {hint = ''}]) => [
      name,
      html('input', {placeholder: hint, title: `--${name}`, autocapitalize: 'off', onchange: onChange}),
    ]),
  );
  const element = html(
    'details',
    {},
    html('summary', {}, 'Options'),
    html(
      'div',
      {class: 'fields'},
      [...inputs].map(([name, input]) => labelled(options[name].label, input)),
    ),
  );

  /** @returns {Record<string, string>} */
  const values = () =>
    Object.fromEntries(
      [...inputs].filter(([, input]) => input.value).map(([name, {value}]) => [name, value === "''" ? '' : value]),
    );

  /**
   * Returns a button for each value of an option that a message suggests.
   * @param {string} message
   */
  const suggestions = message =>
    [...inputs].flatMap(([name, input]) => {
      const {label, value} = options[name];
      if (!value) return [];
      const mentions = message.matchAll(new RegExp(`--${name} ((?:${value.source})(?:, (?:${value.source}))*)`, 'g'));
      const choices = new Set([...mentions].flatMap(([, list]) => list.split(', ')).map(choice => choice || 'true'));
      return [...choices].map(choice =>
        html(
          'button',
          {
            onclick() {
              input.value = choice;
              onChange();
            },
          },
          `${label}: ${choice}`,
        ),
      );
    });
  return {element, values, suggestions};
}
