import { useEffect, useState } from 'react'
import { formatNumber, formatPercent } from './numbers'

/** formatDuration formats a duration with at most two units: "3 min 20 s". */
export function formatDuration(milliseconds: number): string {
  const seconds = Math.max(0, milliseconds / 1000)
  if (seconds < 1) return `${Math.round(milliseconds)} ms`
  if (seconds < 10) return `${seconds.toFixed(1)} s`
  if (seconds < 60) return `${Math.round(seconds)} s`
  const pairs: [number, string, number, string][] = [
    [60, 'min', 1, 's'],
    [3600, 'h', 60, 'min'],
    [86400, 'd', 3600, 'h'],
  ]
  const [size, unit, small, smallUnit] = pairs.findLast(([threshold]) => seconds >= threshold) ?? [60, 'min', 1, 's']
  const rest = Math.floor((seconds % size) / small)
  return `${Math.floor(seconds / size)} ${unit}${rest ? ` ${rest} ${smallUnit}` : ''}`
}

/** Duration shows the time between two instants. Without an end, it counts up every second. */
export function Duration({ from, to }: { from?: string; to?: string }) {
  const [, tick] = useState(0)
  useEffect(() => {
    if (to || !from) return
    const timer = setInterval(() => tick((n) => n + 1), 1000)
    return () => clearInterval(timer)
  }, [from, to])
  if (!from) return null
  return <span>{formatDuration((to ? Date.parse(to) : Date.now()) - Date.parse(from))}</span>
}

const dayFormat = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' })
const clockFormat = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' })

/** formatTime formats an instant as briefly as its age allows: "14:03", "23 Dec 14:03", "23 Dec 2025". */
export function formatTime(at: string, now = new Date()): string {
  const date = new Date(at)
  if (date.toDateString() === now.toDateString()) return clockFormat.format(date)
  if (now.getTime() - date.getTime() < 180 * 86400_000) return `${dayFormat.format(date)} ${clockFormat.format(date)}`
  return `${dayFormat.format(date)} ${date.getFullYear()}`
}

export function Time({ at }: { at?: string }) {
  if (!at) return null
  return (
    <time dateTime={at} title={new Date(at).toLocaleString('en-GB', { timeZoneName: 'short' })}>
      {formatTime(at)}
    </time>
  )
}

export function Figure({ value }: { value?: number }) {
  if (value === undefined) return null
  return <span title={String(value)}>{formatNumber(value)}</span>
}

/** formatBytes formats a size in the same units as the CLI: "4.1 GiB". */
export function formatBytes(value: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  const unit = value < 1 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(value) / 10))
  const amount = value / 1024 ** unit
  return `${amount >= 100 || unit === 0 ? Math.round(amount) : amount.toFixed(1)} ${units[unit]}`
}

export function Bytes({ value }: { value?: number }) {
  if (value === undefined) return null
  return <span title={`${value} bytes`}>{formatBytes(value)}</span>
}

export function Share({ value }: { value?: number }) {
  return value === undefined ? null : <span>{formatPercent(value)}</span>
}
