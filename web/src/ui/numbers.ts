// The rule for numbers: four significant digits, all integer digits, and more digits where compared values would look equal.

const defaultDigits = 4
const maxDigits = 8

function format(value: number, digits: number, padded: boolean): string {
  if (!Number.isFinite(value)) return String(value)
  if (value === 0) return '0'
  const size = Math.abs(value)
  if (size < 1e-4 || size >= 1e15) return Number(value.toPrecision(digits)).toExponential(padded ? digits - 1 : undefined)
  const shown = Math.max(digits, Math.floor(Math.log10(size)) + 1)
  if (!padded && Number.isInteger(value)) return value.toLocaleString('en-US')
  return value.toLocaleString('en-US', { minimumSignificantDigits: padded ? shown : 1, maximumSignificantDigits: shown })
}

/** formatNumber formats a single number: "0.3512", "3.75", "22,193". Noisy measurements, such as rates, may pass fewer digits. */
export function formatNumber(value: number, digits = defaultDigits): string {
  return format(value, digits, false)
}

/** formatterFor returns a formatter for values that are compared. It keeps trailing zeros, so that a column aligns. */
export function formatterFor(values: readonly unknown[]): (value: number | undefined) => string {
  const numbers = [...new Set(values.filter((value) => typeof value === 'number'))]
  const padded = !numbers.every(Number.isInteger)
  const distinguishes = (digits: number) => new Set(numbers.map((value) => format(value, digits, padded))).size === numbers.length
  // Among many values some are always close, which must not lengthen all of them.
  const isNarrow = (digits: number) => Math.max(...numbers) - Math.min(...numbers) < Math.abs(numbers[0] ?? 0) * 10 ** (3 - digits)
  let digits = defaultDigits
  while (digits < maxDigits && !distinguishes(digits) && (digits < 6 || isNarrow(digits))) digits++
  return (value) => (value === undefined ? '–' : format(value, digits, padded))
}

/** formatPercent formats a fraction as a percentage: "12.5%". Only 0 is "0%", and only 1 is "100%". */
export function formatPercent(value: number): string {
  const distance = 100 * Math.min(Math.abs(value), Math.abs(1 - value))
  const decimals = distance > 0 && distance < 1 ? Math.min(maxDigits, 1 - Math.floor(Math.log10(distance))) : 1
  return `${(100 * value).toLocaleString('en-US', { maximumFractionDigits: decimals })}%`
}
