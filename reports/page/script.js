// The page's only script. It shows values under the pointer, toggles series, operates selectors, sorts
// tables, and computes the percentiles of a selected time range from the embedded histograms. It inserts
// text only through textContent.
"use strict";

function element(tag, className = "", text = "") {
  const e = document.createElement(tag);
  if (className) e.className = className;
  e.textContent = text;
  return e;
}

function clamp(value, low, high) {
  return Math.min(Math.max(value, low), high);
}

// Histograms

// bucketEnd returns the highest latency of a bucket in nanoseconds, as hlog.BucketRange does.
function bucketEnd(bucket) {
  const unitBits = 7;
  const halfCount = 1024;

  // The first 2 * halfCount buckets are one unit wide. Then the width doubles every halfCount buckets.
  const doublings = Math.max(Math.floor(bucket / halfCount) - 1, 0);
  const width = 2 ** (unitBits + doublings);
  const start = (bucket - doublings * halfCount) * width;
  return start + width - 1;
}

async function gunzip(base64) {
  const compressed = Uint8Array.from(atob(base64), c => c.charCodeAt(0));
  const stream = new Blob([compressed]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

// decodeWindows returns the histograms of an operation, one per window of time. stats.WindowGroup documents the format.
async function decodeWindows(group) {
  const bytes = await gunzip(group.data);
  let offset = 0;
  const readUvarint = () => {
    let value = 0;
    for (let scale = 1; offset < bytes.length; scale *= 128) { // a shift would overflow at 32 bits
      const byte = bytes[offset++];
      value += (byte & 127) * scale;
      if (byte < 128) break;
    }
    return value;
  };

  const windows = [];
  while (offset < bytes.length) {
    const start = readUvarint() * group.step;
    const failed = readUvarint();
    const buckets = new Int32Array(readUvarint());
    const counts = new Float64Array(buckets.length);

    let bucket = -1;
    for (let i = 0; i < buckets.length; i++) {
      bucket += readUvarint();
      buckets[i] = bucket;
      counts[i] = readUvarint();
    }
    windows.push({ start, failed, buckets, counts });
  }
  return windows;
}

// mergeWindows returns the sum of the histograms. Its total includes the failed operations.
function mergeWindows(windows) {
  const countByBucket = new Map();
  let succeeded = 0;
  let failed = 0;
  for (const w of windows) {
    failed += w.failed;
    w.buckets.forEach((bucket, i) => {
      countByBucket.set(bucket, (countByBucket.get(bucket) || 0) + w.counts[i]);
      succeeded += w.counts[i];
    });
  }

  const bins = [...countByBucket].sort(([a], [b]) => a - b);
  return { bins, failed, total: succeeded + failed };
}

// quantile returns a latency in nanoseconds. As in result.Quantile, failed operations are infinitely slow.
function quantile(histogram, q) {
  const rank = Math.ceil(q * histogram.total);
  let seen = 0;
  for (const [bucket, count] of histogram.bins) {
    seen += count;
    if (seen >= rank) return bucketEnd(bucket);
  }
  return Infinity;
}

function formatQuantile(histogram, q) {
  if (histogram.total === 0) return "nothing completed";

  // With fewer samples, the quantile's 99 % confidence interval has no upper end; see result.CanBoundPercentile.
  const z99Squared = 6.6349;
  if (q < 1 && histogram.total < z99Squared * q / (1 - q)) return "not enough samples";

  return formatLatency(quantile(histogram, q));
}

// formatLatency prints three significant digits. Each limit is the value that rounds up to a power of ten.
function formatLatency(ns) {
  const digits = v => v.toFixed(v < 9.995 ? 2 : v < 99.95 ? 1 : 0);
  const micros = ns / 1000;
  if (micros === Infinity) return "∞";
  if (micros < 999.5) return digits(micros) + " µs";
  if (micros < 999.5e3) return digits(micros / 1e3) + " ms";
  return digits(micros / 1e6) + " s";
}

// Charts

// timeCharts returns the charts in parent that have a time axis. The edges of a chart's plot area are in
// SVG units, and from and to are the seconds at its left and right edge.
function timeCharts(parent) {
  return [...parent.querySelectorAll("svg.chart[data-frame]")].map(svg => {
    const [left, right, top, bottom, from, to] = svg.dataset.frame.split(" ").map(Number);
    return { svg, left, right, top, bottom, from, to };
  });
}

function xAt(chart, time) {
  const share = (time - chart.from) / (chart.to - chart.from);
  return chart.left + clamp(share, 0, 1) * (chart.right - chart.left);
}

function timeAt(chart, pointerEvent) {
  const box = chart.svg.getBoundingClientRect();
  const x = (pointerEvent.clientX - box.left) * chart.svg.viewBox.baseVal.width / box.width;
  const share = (x - chart.left) / (chart.right - chart.left);
  return chart.from + clamp(share, 0, 1) * (chart.to - chart.from);
}

// addBand adds a rectangle of the plot area's height. It is invisible until it gets a width.
function addBand(chart, className) {
  const band = document.createElementNS("http://www.w3.org/2000/svg", "rect");
  band.setAttribute("class", className);
  band.setAttribute("y", chart.top);
  band.setAttribute("height", chart.bottom - chart.top);
  band.setAttribute("width", 0);
  chart.svg.append(band);
  return band;
}

function nearestIndex(values, target) {
  let nearest = 0;
  values.forEach((value, i) => {
    if (Math.abs(value - target) < Math.abs(values[nearest] - target)) nearest = i;
  });
  return nearest;
}

// seriesToggle returns a button that hides and shows a series.
function seriesToggle(figure, series) {
  const button = element("button", "series");
  button.type = "button";
  button.setAttribute("aria-pressed", "true");
  button.addEventListener("click", () => {
    const isShown = button.getAttribute("aria-pressed") !== "true";
    button.setAttribute("aria-pressed", isShown);
    for (const part of figure.querySelectorAll(`g[data-s="${series}"]`)) part.style.display = isShown ? "" : "none";
  });
  return button;
}

// addReadout adds a legend with the value of each series under the pointer.
function addReadout(figure, data) {
  const readout = element("div", "readout");
  const timeLabel = element("span", "when");
  const valueLabels = data.names.map(() => element("span", "value"));
  readout.append(timeLabel);
  data.names.forEach((name, series) => {
    const toggle = seriesToggle(figure, series);
    toggle.append(element("span", "", name), valueLabels[series]);
    readout.append(toggle);
  });
  figure.prepend(readout);

  // A figure has separate charts for wide and narrow screens.
  for (const chart of timeCharts(figure)) {
    const hairline = addBand(chart, "hair");
    chart.svg.addEventListener("pointermove", event => {
      const point = nearestIndex(data.x, timeAt(chart, event));
      timeLabel.textContent = data.labels[point];
      valueLabels.forEach((label, series) => { label.textContent = data.values[series][point]; });
      hairline.setAttribute("x", xAt(chart, data.x[point]));
      hairline.setAttribute("width", 1);
    });
    chart.svg.addEventListener("pointerleave", () => hairline.setAttribute("width", 0));
  }
}

// Selectors

function resultItem(value) {
  const description = element("dd");
  description.append(element("span", "number", value.Text), element("span", "note", value.Note));

  const item = element("div", value.Bad ? "is-bad" : value.Caution ? "is-caution" : value.Good ? "is-good" : "");
  item.append(element("dt", "", value.Label), description);
  return item;
}

// enableSelector makes a form show the precomputed result of the chosen options.
function enableSelector(form) {
  const results = JSON.parse(form.querySelector("script").textContent);
  const showResult = () => {
    // Each combination of options has a result. The last fieldset varies fastest.
    let index = 0;
    for (const fieldset of form.querySelectorAll("fieldset")) {
      index = index * fieldset.elements.length + Number(fieldset.querySelector(":checked").value);
    }
    form.querySelector(".result").replaceChildren(...results[index].map(resultItem));
  };
  form.addEventListener("change", showResult);
  addEventListener("pageshow", showResult); // a browser may restore the options after a reload
  showResult();

  // Without scripts, tables take the place of the form.
  form.hidden = false;
  for (const table of document.querySelectorAll("details.fallback")) table.open = false;
}

// Sorting

// sortRows sorts by a column of numbers or of text. Empty cells come last. Each row is followed by one with its details.
function sortRows(body, column, isText, direction) {
  const collator = new Intl.Collator(undefined, { numeric: true });
  const rows = [...body.querySelectorAll(":scope > tr:not(.more)")].map(row => {
    const cell = row.cells[column];
    return { row, details: row.nextElementSibling, key: (isText ? cell.textContent : cell.dataset.number) ?? "" };
  });
  const compare = isText ? collator.compare : (a, b) => a - b;
  rows.sort((a, b) => (a.key === "") - (b.key === "") || direction * compare(a.key, b.key));

  body.replaceChildren();
  for (const { row, details } of rows) body.append(row, details);
}

// enableSorting turns the headers of a table into buttons. A second click reverses the order.
function enableSorting(table) {
  const headers = [...table.tHead.rows[0].cells];
  headers.forEach((header, column) => {
    const button = element("button", "", header.textContent);
    header.replaceChildren(button);
    button.addEventListener("click", () => {
      const isAscending = header.ariaSort !== "ascending";
      for (const other of headers) other.ariaSort = null;
      header.ariaSort = isAscending ? "ascending" : "descending";
      sortRows(table.tBodies[0], column, header.classList.contains("word"), isAscending ? 1 : -1);
    });
  });
}

// Time ranges

const rangeColumns = {
  "count": h => h.total.toLocaleString("en-US"),
  "failed": h => h.failed.toLocaleString("en-US"),
  "p50": h => formatQuantile(h, 0.5),
  "p90": h => formatQuantile(h, 0.9),
  "p99": h => formatQuantile(h, 0.99),
  "p99.9": h => formatQuantile(h, 0.999),
  "max": h => formatQuantile(h, 1),
};

// wholeWindows extends a range of seconds to multiples of step.
function wholeWindows({ from, to }, step) {
  return { from: Math.floor(from / step) * step, to: Math.ceil(to / step) * step };
}

function headerCell(scope, text, className) {
  const cell = element("th", className, text);
  cell.scope = scope;
  return cell;
}

// rangeRow returns the percentiles of one operation. If its windows cover more than the range, the row says so.
function rangeRow(group, windows, range) {
  const { from, to } = wholeWindows(range, group.step);
  const header = headerCell("row", group.name);
  if (from !== range.from || to !== range.to) header.append(element("small", "", ` ${from} to ${to} s`));

  const histogram = mergeWindows(windows.filter(w => from <= w.start && w.start < to));
  const row = element("tr");
  row.append(header);
  for (const [name, format] of Object.entries(rangeColumns)) {
    const cell = element("td", "", format(histogram));
    cell.dataset.label = name;
    row.append(cell);
  }
  return row;
}

function showRange(panel, range, rows) {
  const table = element("table", "many");
  const headers = Object.keys(rangeColumns).map(name => headerCell("col", name));
  table.createTHead().insertRow().append(headerCell("col", "Operation", "word"), ...headers);
  table.createTBody().append(...rows);

  panel.querySelector(".answer").replaceChildren(table);
  panel.querySelector(".choice").textContent = `Response time from ${range.from} s to ${range.to} s of the measured phase:`;
  panel.hidden = false;
}

// onDrag calls select with the times of a drag's start and of the pointer.
function onDrag(chart, select) {
  let start = null;
  chart.svg.addEventListener("pointerdown", event => {
    if (event.button !== 0) return;
    event.preventDefault();
    chart.svg.setPointerCapture(event.pointerId); // the drag may leave the chart
    start = timeAt(chart, event);
    select(start, start);
  });
  chart.svg.addEventListener("pointermove", event => {
    if (start !== null) select(start, timeAt(chart, event));
  });
  for (const end of ["pointerup", "pointercancel"]) chart.svg.addEventListener(end, () => { start = null; });
}

// enableRangeSelection lets the reader select a time range in the charts of the panel's section.
function enableRangeSelection(panel, groups) {
  const charts = timeCharts(panel.closest("section"));
  if (charts.length === 0) return;

  const step = groups[0].step;
  const end = Math.ceil(charts[0].to / step) * step;
  const brushes = charts.map(chart => ({ chart, band: addBand(chart, "brush") }));
  let selected = null;
  let decoding = null; // starts with the first selection, so that the page opens quickly

  const select = async (a, b) => {
    // A range has at least one window, and only windows of the run.
    const range = wholeWindows({ from: Math.min(a, b), to: Math.max(a, b) }, step);
    range.from = clamp(range.from, 0, end - step);
    range.to = clamp(range.to, range.from + step, end);
    selected = range;

    for (const { chart, band } of brushes) {
      band.setAttribute("x", xAt(chart, range.from));
      band.setAttribute("width", xAt(chart, range.to) - xAt(chart, range.from));
    }

    decoding ||= Promise.all(groups.map(decodeWindows));
    const windows = await decoding;
    if (selected !== range) return; // a later selection has replaced this one
    showRange(panel, range, groups.map((group, i) => rangeRow(group, windows[i], range)));
  };

  for (const chart of charts) {
    chart.svg.classList.add("brushable");
    onDrag(chart, select);
  }

  // The arrow keys move both ends of the range by one window, as far as the run allows. With Shift, the start stays.
  const container = panel.parentNode;
  container.tabIndex = 0;
  container.addEventListener("keydown", event => {
    const move = { ArrowLeft: -step, ArrowRight: step }[event.key];
    if (!move || event.target !== container) return;

    event.preventDefault();
    if (!selected) select(0, step);
    else if (event.shiftKey) select(selected.from, selected.to + move);
    else select(selected.from + move, selected.to + move);
  });

  window.headroom = { choose: select }; // for tests and the browser console
}

function main() {
  for (const data of document.querySelectorAll("figure script.hover")) {
    addReadout(data.closest("figure"), JSON.parse(data.textContent));
  }
  document.querySelectorAll("form.selector").forEach(enableSelector);
  document.querySelectorAll("table[data-sortable]").forEach(enableSorting);

  const histograms = document.getElementById("windows");
  const panel = document.querySelector(".chooser");
  if (histograms && panel && "DecompressionStream" in window) {
    enableRangeSelection(panel, JSON.parse(histograms.textContent).groups);
  }
}

main();
