// Small controls that several parts of the query page share.
import {html} from './kit.js';
import {escaped} from './text.js';

/** @type {(text: string, control: HTMLElement) => HTMLElement} */
export const labelled = (text, control) => html('label', {}, html('span', {class: 'quiet'}, text), control);

/**
 * @param {string[][]} options pairs of a value and its text
 * @param {string} value
 * @param {(value: string) => void} onChange
 */
export function picker(options, value, onChange) {
  const select = html(
    'select',
    {},
    options.map(([value, text]) => new Option(escaped(text), value)),
  );
  select.value = value;
  select.onchange = () => onChange(select.value);
  return select;
}

/**
 * Returns a row of buttons of which one is pressed. `choose` presses one from the program.
 * @param {string} label
 * @param {string[]} names
 * @param {(name: string) => void} onChoose
 */
export function switcher(label, names, onChoose) {
  const buttons = names.map(name => html('button', {onclick: () => choose(name)}, name));
  /** @param {string} name */
  function choose(name) {
    buttons.forEach((button, i) => (button.ariaPressed = String(names[i] === name)));
    onChoose(name);
  }
  return {element: html('div', {class: 'switcher', role: 'group', 'aria-label': label}, buttons), choose};
}
