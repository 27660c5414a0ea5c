import { formatValue } from '../src/chart/series'
import { formatMetric } from '../src/report/metrics'
import { formatNumber, formatPercent, formatterFor } from '../src/ui/numbers'
import { expect, test } from './harness'

test('a number keeps four significant digits and all integer digits', () => {
  const values = [0, 0.35123, 3.75, -3.51, 22193.4, 1234567, 0.000012345678, Number.NaN]
  expect(values.map((value) => formatNumber(value))).toEqual(['0', '0.3512', '3.75', '-3.51', '22,193', '1,234,567', '1.235e-5', 'NaN'])
  expect(formatNumber(22193.4, 3)).toBe('22,193')
  expect(formatMetric(0.0012345678)).toBe('0.001235')
  expect(formatValue(0.3512, 22000)).toBe('0.3512')
})

test('compared values get the digits that distinguish them', () => {
  const column = (...values: number[]) => values.map(formatterFor(values))
  expect(column(0.35, 22193.4)).toEqual(['0.3500', '22,193'])
  expect(column(0.91231, 0.91234)).toEqual(['0.91231', '0.91234'])
  expect(column(1.0000001, 1.0000002)).toEqual(['1.0000001', '1.0000002'])
  expect(column(8, 16)).toEqual(['8', '16'])
})

test('a percentage is never rounded to 0 or 100', () => {
  expect([0, 0.00002, 0.125, 0.99996, 1].map(formatPercent)).toEqual(['0%', '0.002%', '12.5%', '99.996%', '100%'])
})
