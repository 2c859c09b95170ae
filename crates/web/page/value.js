// The value of a znode as text, JSON or hex, and back from an editor to bytes.

/** Browsers take seconds to lay out more. */
const HEX_BYTES_MAX = 65_536;
const COLORED_TOKENS_MAX = 20_000;
const INDENT_MAX = 40;

const utf8 = (text) => new TextEncoder().encode(text);
const hexPairs = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
const linesOf16 = (bytes) => Array.from({ length: Math.ceil(bytes.length / 16) }, (_, line) => bytes.subarray(line * 16, line * 16 + 16));

function jsonError(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message;
  }
}

/** The value in a response, with the format that suits it best. */
function decodeValue({ data, base64, stat }) {
  const bytes = base64 ? Uint8Array.from(atob(base64), (character) => character.charCodeAt(0)) : utf8(data ?? "");
  const text = data ?? new TextDecoder().decode(bytes);
  const isBinary = Boolean(base64) || /[\0-\x08\x0e-\x1f]/.test(text);
  const isJson = !isBinary && !jsonError(text);
  return { bytes, text, stat, isJson, isNull: data === null, format: isBinary ? "hex" : isJson && /^\s*[[{]/.test(text) ? "json" : "text" };
}

/** Indents the tokens as they are written. Parsing and printing would round large numbers and drop repeated keys. */
function indentedJson(text) {
  const tokens = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g);
  const isColored = tokens.length <= COLORED_TOKENS_MAX;
  let depth = 0;
  const newLine = (change) => `\n${"  ".repeat(Math.min((depth += change), INDENT_MAX))}`;
  const parts = tokens.map((token, index) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine(0);
    if (token === ":") return ": ";
    return isColored ? element("span", { class: tokens[index + 1] === ":" ? "blue" : token[0] === '"' ? "green" : "amber" }, token) : token;
  });
  return isColored ? parts : parts.join("");
}

function hexDump(bytes) {
  const printable = (line) => String.fromCharCode(...line).replace(/[^ -~]/g, ".");
  const lines = linesOf16(bytes.subarray(0, HEX_BYTES_MAX))
    .map((line, index) => `${(index * 16).toString(16).padStart(8, "0")}  ${hexPairs(line).padEnd(47)}  ${printable(line)}`);
  if (bytes.length > HEX_BYTES_MAX) lines.push(`… ${size(bytes.length - HEX_BYTES_MAX)} more in the download`);
  return lines.join("\n");
}

function formatValue(value, format) {
  if (!value.bytes.length) return element("span", { class: "muted" }, value.isNull ? "No value (null)" : "Empty value");
  return format === "hex" ? hexDump(value.bytes) : format === "json" ? indentedJson(value.text) : value.text;
}

function parseHex(text) {
  const bad = text.split(/\s+/).find((word) => word.length % 2 || /[^0-9a-f]/i.test(word));
  if (bad) throw new Error(`"${bad.slice(0, 40)}" is not hex: write each byte as two digits, such as 0a ff.`);
  return Uint8Array.from(text.match(/\S\S/g) ?? [], (pair) => parseInt(pair, 16));
}

/** Label, text and parser of an editor that changes no byte by itself. A text area turns every line end into a line feed. */
function editorFor(value, format) {
  const withLineEnds = (text) => (value.text.includes("\r") ? text.replace(/\r\n|\r|\n/g, "\r\n") : text);
  if (format === "hex" || value.format === "hex" || withLineEnds(value.text) !== value.text) {
    return { label: "Bytes in hex", text: linesOf16(value.bytes).map(hexPairs).join("\n"), parse: parseHex };
  }
  return { label: "Value", text: value.text, parse: (text) => utf8(withLineEnds(text)), isJson: format === "json" };
}
