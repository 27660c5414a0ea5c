// Renders ANSI color sequences as styled spans. Log text is never interpreted as HTML.
import type { ReactNode } from 'react'

export interface Piece {
  text: string
  /** CSS class names, such as "ansi-1 ansi-bold". */
  style: string
}

interface Style {
  color?: number
  bold?: boolean
  faint?: boolean
  italic?: boolean
  underline?: boolean
}

// Matches SGR (color) sequences, whose codes it captures, and all other escapes, such as cursor movement and titles.
// biome-ignore lint/suspicious/noControlCharactersInRegex: escape sequences start with ESC
const sequences = /\u001b\[([\d;]*)m|\u001b\[[0-?]*[ -/]*[@-~]|\u001b\][^\u0007\u001b]*(?:\u0007|\u001b\\)?|\u001b./g

/** afterLastReturn drops text that a carriage return overwrote, such as earlier states of a progress bar. */
export function afterLastReturn(line: string): string {
  const parts = line.split('\r').filter(Boolean)
  return parts.at(-1) ?? ''
}

/** stripAnsi returns a line's visible text without escape sequences. */
export function stripAnsi(line: string): string {
  return afterLastReturn(line).replace(sequences, '')
}

export function pieces(line: string): Piece[] {
  const text = afterLastReturn(line)
  const found: Piece[] = []
  let style: Style = {}
  let from = 0
  const add = (to: number) => {
    if (to > from) found.push({ text: text.slice(from, to), style: classes(style) })
  }
  for (const match of text.matchAll(sequences)) {
    add(match.index)
    from = match.index + match[0].length
    if (match[1] !== undefined) style = applyCodes(style, match[1])
  }
  add(text.length)
  return found
}

function applyCodes(before: Style, codes: string): Style {
  const style = { ...before }
  const list = codes.split(';').map(Number)
  for (let i = 0; i < list.length; i++) {
    const code = list[i] ?? 0
    if (code === 0) for (const key of Object.keys(style)) delete style[key as keyof Style]
    else if (code === 1) style.bold = true
    else if (code === 2) style.faint = true
    else if (code === 3) style.italic = true
    else if (code === 4) style.underline = true
    else if (code === 22) style.bold = style.faint = false
    else if (code === 23) style.italic = false
    else if (code === 24) style.underline = false
    else if (code >= 30 && code <= 37) style.color = code - 30
    else if (code >= 90 && code <= 97) style.color = code - 90
    else if (code === 39) style.color = undefined
    else if (code === 38 || code === 48) {
      // A 256-color or RGB code. Only the first 16 colors have a CSS class.
      const named = list[i + 1] === 5 ? list[i + 2] : undefined
      if (code === 38) style.color = named !== undefined && named < 16 ? named % 8 : undefined
      i += list[i + 1] === 5 ? 2 : 4
    }
  }
  return style
}

function classes(style: Style): string {
  const names = style.color ? [`ansi-${style.color}`] : [] // 0 (black) uses the default text color
  for (const key of ['bold', 'faint', 'italic', 'underline'] as const) if (style[key]) names.push(`ansi-${key}`)
  return names.join(' ')
}

/** renderLine renders a log line with its colors and highlights the matches of search. */
export function renderLine(line: string, search = ''): ReactNode {
  const list = pieces(line)
  const whole = list.map((piece) => piece.text).join('')
  const hits = search ? findMatches(whole, search) : []
  if (hits.length === 0 && list.every((piece) => !piece.style)) return whole
  const out: ReactNode[] = []
  let at = 0
  for (const piece of list) {
    const end = at + piece.text.length
    let from = at
    for (const [begin, stop] of [...hits, [whole.length, whole.length] as const]) {
      if (stop <= from) continue
      const plainEnd = Math.min(Math.max(begin, from), end)
      if (plainEnd > from) out.push(<Part key={from} text={whole.slice(from, plainEnd)} style={piece.style} />)
      from = plainEnd
      if (from >= end) break
      const markEnd = Math.min(stop, end)
      out.push(
        <mark key={from} className={piece.style}>
          {whole.slice(from, markEnd)}
        </mark>,
      )
      from = markEnd
    }
    at = end
  }
  return out
}

function Part({ text, style }: { text: string; style: string }) {
  return style ? <span className={style}>{text}</span> : text
}

/** findMatches returns the ranges that match search. Like the server, it ignores case unless search has uppercase. */
function findMatches(text: string, search: string): (readonly [number, number])[] {
  const exact = search !== search.toLowerCase()
  const within = exact ? text : text.toLowerCase()
  const found: (readonly [number, number])[] = []
  for (let at = within.indexOf(search); at >= 0; at = within.indexOf(search, at + search.length)) found.push([at, at + search.length])
  return found
}
