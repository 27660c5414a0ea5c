import type { Times } from './types'

export type Span = NonNullable<NonNullable<NonNullable<Times['steps']>[number]>['spans']>[number]

/** Axis is the time axis that a run's steps share. It omits the idle periods between a run's end and its retry. */
export class Axis {
  readonly length: number
  private readonly begin: number
  private readonly gaps: { begin: number; end: number }[]

  constructor(
    times: Times,
    /** Milliseconds since the times were fetched, by which the axis of an active run is extended. */
    readonly passed: number,
  ) {
    this.begin = Date.parse(times.begin ?? '')
    this.gaps = (times.rests ?? []).map((gap) => ({ begin: Date.parse(gap.begin ?? ''), end: Date.parse(gap.end ?? '') }))
    this.end = Date.parse(times.end ?? '') + passed
    this.length = Math.max(1, this.at(this.end))
  }
  readonly end: number

  /** at returns the active milliseconds before an instant. */
  private at(instant: number): number {
    let past = instant - this.begin
    for (const gap of this.gaps) past -= Math.max(0, Math.min(instant, gap.end) - gap.begin)
    return past
  }

  share(instant?: string): number {
    return Math.min(1, Math.max(0, this.at(instant ? Date.parse(instant) : this.end) / this.length))
  }

  /** gapPositions returns the positions of the omitted idle periods, from 0 to 1. */
  gapPositions(): number[] {
    return this.gaps.map((gap) => this.at(gap.begin) / this.length)
  }
}
