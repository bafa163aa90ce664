// Formatting of numbers, sizes and times.

export const number = (n) => n.toLocaleString('en-GB');
export const files = (n) => (n === 1 ? '1 file' : `${number(n)} files`);
export const count = (n, one, many) => `${number(n)} ${n === 1 ? one : many}`;

// duration formats seconds in the largest unit that gives a value of at least 2.
export function duration(seconds) {
  for (const [size, unit] of [[86400, 'd'], [3600, 'h'], [60, 'min']]) {
    if (seconds >= 2 * size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${Math.floor(seconds)} s`;
}

// size formats a number of bytes in decimal units.
export function size(bytes) {
  const units = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
  let i = 0;
  for (; bytes >= 1000 && i < units.length - 1; i++) bytes /= 1000;
  return `${bytes < 10 && i ? bytes.toFixed(1) : Math.round(bytes)} ${units[i]}`;
}

// timestamp formats a time in the local time zone. It includes the date unless that is today.
export function timestamp(time) {
  const t = new Date(time);
  const clock = t.toLocaleTimeString('en-GB');
  return t.toDateString() === new Date().toDateString() ? clock : `${t.toLocaleDateString('en-CA')} ${clock}`;
}
