/**
 * formatterFor returns a formatter with enough decimals to distinguish the values, up to six significant digits of the
 * largest. A much smaller value keeps three of its own.
 */
export function formatterFor(values: readonly unknown[]): (value: number | undefined) => string {
  const numbers = [...new Set(values.filter((value) => typeof value === 'number'))].sort((a, b) => a - b)
  const allIntegers = numbers.every(Number.isInteger)
  const size = Math.max(...numbers.map(Math.abs), 0)
  const minGap = numbers.slice(1).reduce((gap, value, i) => Math.min(gap, value - (numbers[i] as number)), Number.POSITIVE_INFINITY)
  const needed = Number.isFinite(minGap) ? Math.ceil(-Math.log10(minGap)) + 1 : 4
  const maxDigits = 6 - Math.ceil(Math.log10(size || 1))
  const digits = allIntegers ? 0 : Math.min(12, Math.max(0, Math.min(Math.max(needed, 3), maxDigits)))
  return (value) => {
    if (value === undefined) return '–'
    const isTiny = !allIntegers && value !== 0 && Math.abs(value) < 10 ** (2 - digits) && Math.abs(value) < size / 100
    return value.toLocaleString(
      'en-US',
      isTiny ? { maximumSignificantDigits: 3 } : { minimumFractionDigits: digits, maximumFractionDigits: digits },
    )
  }
}
