// An element that holds a uPlot chart. The chart follows the element's width and the color scheme, and is destroyed
// when the element leaves the page.
import uPlot from './uplot.js';
import {stylesheet} from './stylesheet.js';

const styled = Promise.all([stylesheet('uplot.css'), stylesheet('plot.css')]);
const darkScheme = matchMedia('(prefers-color-scheme: dark)');
const font = '12px system-ui, sans-serif';
const shortNumber = new Intl.NumberFormat('en', {notation: 'compact', maximumSignificantDigits: 4});

/** The number of series colors in plot.css. */
export const seriesColors = 10;

/** @typedef {{options: Omit<uPlot.Options, 'width'>, data: uPlot.AlignedData}} Drawing */

/**
 * Returns the dots of a line. Where the values are too dense for a dot each, a value between two gaps still gets one,
 * since no line reaches it.
 * @param {string} color
 * @returns {uPlot.Series.Points}
 */
export const dots = color => ({
  fill: color,
  filter(chart, series, sparse) {
    const values = chart.data[series];
    /** @param {number} i */
    const has = i => typeof values[i] === 'number';
    return sparse ? null : [...values.keys()].filter(i => has(i) && !has(i - 1) && !has(i + 1));
  },
});

export class Plot extends HTMLElement {
  /** @type {uPlot | undefined} */
  chart;
  /** @type {(() => Drawing) | undefined} */
  #describe;
  #redraw = () => this.#draw();
  // Resizing inside the observer's callback would make the browser report a loop.
  #observer = new ResizeObserver(() => requestAnimationFrame(() => this.#resize()));

  connectedCallback() {
    styled.then(() => this.isConnected && this.#observer.observe(this));
    darkScheme.addEventListener('change', this.#redraw);
  }

  disconnectedCallback() {
    this.#observer.disconnect();
    darkScheme.removeEventListener('change', this.#redraw);
    this.#destroy();
  }

  /**
   * Replaces the chart.
   * @param {() => Drawing} describe is called for each new drawing, since colors change with the color scheme
   */
  show(describe) {
    this.#describe = describe;
    if (this.chart) this.#draw();
    else styled.then(() => this.#resize());
  }

  /**
   * Resolves a CSS variable to a color that a canvas accepts.
   * @param {string} name
   */
  color(name) {
    this.style.outlineColor = `var(--${name})`;
    return getComputedStyle(this).outlineColor;
  }

  /** @param {number} index */
  seriesColor(index) {
    return this.color(`series-${index % seriesColors}`);
  }

  /** @returns {uPlot.Axis} */
  axis() {
    const line = {stroke: this.color('line'), width: 1};
    return {stroke: this.color('quiet'), font, labelFont: font, grid: line, ticks: {...line, size: 4}};
  }

  /**
   * Returns a vertical axis that is as wide as its labels.
   * @param {(value: number) => string} [format]
   * @returns {uPlot.Axis}
   */
  valueAxis(format = shortNumber.format) {
    return {
      ...this.axis(),
      values: (_, ticks) => ticks.map(tick => format(tick)),
      size: (_, labels) => 16 + 7 * Math.max(3, ...(labels ?? []).map(label => label.length)),
    };
  }

  #destroy() {
    this.chart?.destroy();
    this.chart = undefined;
  }

  #resize() {
    if (!this.chart) this.#draw();
    else if (this.clientWidth && this.clientWidth !== this.chart.width) {
      this.chart.setSize({width: this.clientWidth, height: this.chart.height});
    }
  }

  #draw() {
    const width = this.clientWidth;
    const hidden = new Set(this.chart?.series.filter(series => !series.show).map(series => series.label));
    this.#destroy();
    if (!width || !this.#describe) return;
    const {options, data} = this.#describe();
    for (const series of options.series.slice(1)) series.show = !hidden.has(series.label);
    this.chart = new uPlot({...options, width}, data, this);
  }
}

customElements.define('nodedb-plot', Plot);
