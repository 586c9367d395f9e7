// Style sheets that belong to one module, loaded when the module needs them.

/**
 * Adds a style sheet of this folder to the document or to a shadow root.
 * @param {string} name
 * @param {ParentNode} [parent]
 * @returns {Promise<unknown>} settles when the sheet has loaded or failed to load
 */
export function stylesheet(name, parent = document.head) {
  const link = Object.assign(document.createElement('link'), {rel: 'stylesheet', href: new URL(name, import.meta.url)});
  parent.append(link);
  return new Promise(resolve => link.onload = link.onerror = resolve);
}
