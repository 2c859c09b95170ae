// A line chart over time, with a cursor for pointer and arrow keys.

const PLOT = { left: 40, top: 14, bottom: 128 };
const SERIES_COLORS = ["green", "blue", "amber"];

const shape = (tag, attributes, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** A round top of the axis, whose half is a whole number. */
function axisTop(largest) {
  const power = 10 ** Math.floor(Math.log10(Math.max(largest, 1)));
  return [2, 4, 6, 8, 10].find((step) => step * power >= largest) * power;
}

class Chart {
  #samples = [];
  #time = element("span", { class: "muted" });
  #legend = element("div", { class: "legend" });
  /** Time of the sample under the cursor, if there is one. */
  #cursor;

  /** `series` maps keys of the samples to labels. */
  constructor(title, unit, series) {
    this.unit = unit;
    this.series = Object.entries(series);
    this.plot = shape("svg", { tabindex: 0, role: "img", "aria-label": `${title}. Left and right arrows show earlier values.` });
    this.node = element("figure", { class: "card" }, element("figcaption", {}, element("h3", {}, title), this.#time), this.#legend, this.plot);
    this.plot.onpointermove = this.plot.onpointerdown = (event) => {
      const x = event.clientX - this.plot.getBoundingClientRect().left;
      this.#point(this.#samples.find((sample) => this.x(sample.time) >= x - 2));
    };
    this.plot.onpointerleave = this.plot.onblur = () => this.#point();
    this.plot.onkeydown = (event) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (step) this.#point(this.#samples[Math.max(this.#samples.indexOf(this.#current()) + step, 0)]);
    };
  }

  update(samples, spanMs) {
    this.end = samples.at(-1)?.time ?? Date.now();
    this.spanMs = spanMs;
    this.#samples = samples.filter((sample) => sample.time >= this.end - spanMs);
    this.#draw();
  }

  #current() {
    return this.#samples.find((sample) => sample.time === this.#cursor) ?? this.#samples.at(-1);
  }

  #point(sample) {
    this.#cursor = sample?.time;
    this.#draw();
  }

  #draw() {
    const [right, current] = [this.plot.clientWidth - 4, this.#current()];
    const top = axisTop(Math.max(0, ...this.series.flatMap(([key]) => this.#samples.map((sample) => sample[key]))));
    this.x = (time) => right - ((this.end - time) / this.spanMs) * (right - PLOT.left);
    this.y = (value) => PLOT.bottom - (value / top) * (PLOT.bottom - PLOT.top);
    const levels = [0, top / 2, top].map((value) => [
      shape("path", { class: "grid", d: `M${PLOT.left} ${this.y(value)}H${right}` }),
      shape("text", { x: PLOT.left - 7, y: this.y(value) + 4, "text-anchor": "end" }, compact(value)),
    ]);
    const step = this.spanMs / (this.spanMs > 900_000 ? 4 : 5);
    const times = [0, 1, 2, 3, 4]
      .map((back) => (Math.floor(this.end / step) - back) * step)
      .filter((time) => this.x(time) >= PLOT.left && this.x(time) < right - 14)
      .map((time) => shape("text", { x: this.x(time), y: PLOT.bottom + 17, "text-anchor": "middle" }, clockTime(time)));
    const lines = this.series.map(([key], index) => shape("g", { class: SERIES_COLORS[index] }, this.#line(key, current)));
    const hasCursor = this.#cursor && current;
    show(this.plot, levels, times, lines, hasCursor ? shape("path", { class: "cursor", d: `M${this.x(current.time)} ${PLOT.top}V${PLOT.bottom}` }) : []);
    show(this.#time, hasCursor ? zonedTime(current.time) : this.unit);
    const value = (key) => element("b", {}, Number.isFinite(current?.[key]) ? number(current[key]) : "–");
    show(this.#legend, this.series.map(([key, label], index) => element("span", { class: SERIES_COLORS[index] }, `${label} `, value(key))));
  }

  /** An interval without requests has no latency: the line has a gap there. */
  #line(key, current) {
    const runs = [[]];
    for (const sample of this.#samples) {
      if (sample[key] === null) runs.push([]);
      else runs.at(-1).push([this.x(sample.time).toFixed(1), this.y(sample[key]).toFixed(1)]);
    }
    const path = (end) => runs.filter((run) => run.length).map((run) => `M${run.join("L")}${end(run)}`).join("");
    return [
      shape("path", { class: "area", d: path((run) => `V${PLOT.bottom}H${run[0][0]}Z`) }),
      shape("path", { class: "line", d: path(() => "h0") }),
      Number.isFinite(current?.[key]) ? shape("circle", { cx: this.x(current.time), cy: this.y(current[key]), r: 3, fill: "currentColor" }) : [],
    ];
  }
}
