import { memo } from 'react'
import { formatDuration } from '../../../ui'
import { renderLine } from './ansi'
import type { Line } from './store'

const clock = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })
const milliseconds = (at: string) => `${clock.format(new Date(at))}.${String(new Date(at).getMilliseconds()).padStart(3, '0')}`

/** A gap between lines of at least this many milliseconds is marked. */
const minGapMs = 60_000

/** letterOf returns the label for a process index: A, B, … Z, AA. */
export function letterOf(process: number): string {
  return (process >= 26 ? letterOf(Math.floor(process / 26) - 1) : '') + String.fromCharCode(65 + (process % 26))
}

/** withoutPreamble shortens a record of Weir's own processes to its message. A search shows the whole line, which it matches. */
function withoutPreamble(text: string): string {
  const [whole, level, quoted, bare] = /^time=\S+Z level=([A-Z]+) msg=(?:"([^"\\]*)"|([^\s"]+))/.exec(text) ?? []
  return whole ? `${level === 'INFO' ? '' : `${level} `}${quoted ?? bare} ${text.slice(whole.length)}` : text
}

export interface LogLineProps {
  line?: Line
  /** The timestamp of the previous line. */
  before?: string
  /** Whether to show the letter of the process, as when the log has several. */
  lettered: boolean
  selected: boolean
  isRootCause: boolean
  hit: boolean
  search: string
  onNumber: (line: number, range: boolean) => void
  onProcess: (task: string) => void
}

/** LogLine shows one line with its number, its process and, on hover, its timestamp. */
export const LogLine = memo(function LogLine(props: LogLineProps) {
  const { line, before, search } = props
  if (!line) return <div className="log-line" aria-hidden />
  const since = before && line.time ? Date.parse(line.time) - Date.parse(before) : 0
  const number = line.number ?? 0
  return (
    <div
      className="log-line"
      data-selected={props.selected || undefined}
      data-root-cause={props.isRootCause || undefined}
      data-hit={props.hit || undefined}
    >
      {since >= minGapMs && <div className="log-gap">No output for {formatDuration(since)}</div>}
      <a
        className="log-number"
        href={`#L${number}`}
        tabIndex={-1}
        onClick={(event) => {
          event.preventDefault()
          props.onNumber(number, event.shiftKey)
        }}
      >
        {number}
      </a>
      {props.lettered && (
        <button
          type="button"
          className="log-letter"
          data-process={(line.process ?? 0) % 8}
          tabIndex={-1}
          title="Show only this process"
          onClick={() => props.onProcess(line.task_id ?? '')}
        >
          {letterOf(line.process ?? 0)}
        </button>
      )}
      <span className="log-text">{renderLine(search ? (line.text ?? '') : withoutPreamble(line.text ?? ''), search)}</span>
      {line.time && (
        <span className="log-time" aria-hidden>
          {milliseconds(line.time)}
          {since > 0 && ` +${formatDuration(since)}`}
        </span>
      )}
    </div>
  )
})
