// Locates the cursor in the structure of a YAML document. It relies on brackets and indentation, because a parser would
// reject most incomplete input.

export interface Cursor {
  /** The enclosing keys, outermost first: ['steps', 'train', 'with']. '[]' denotes a list item. */
  path: string[]
  /** The key whose value is being typed, or undefined while a key is being typed. */
  key?: string
  /** The partial token before the cursor. It starts at the offset from. */
  typed: string
  from: number
}

const unquoted = (name: string) => name.trim().replace(/^(["'])(.*)\1$/, '$2')
const maxLookback = 20_000

/** cursorAt returns the position of an offset in the document's structure. */
export function cursorAt(text: string, offset: number): Cursor {
  const bracket = openBracket(text, offset)
  if (bracket >= 0) {
    const part = text.slice(lastComma(text, bracket + 1, offset), offset)
    const outer = cursorAt(text, bracket)
    const path = outer.key === undefined ? outer.path : [...outer.path, outer.key]
    if (text[bracket] === '[') return { path, key: '[]', ...typedIn(part, offset) }
    const colon = part.search(/:(\s|$)/)
    return colon < 0
      ? { path, ...typedIn(part, offset) }
      : { path, key: unquoted(part.slice(0, colon)), ...typedIn(part.slice(colon + 1), offset) }
  }
  const start = text.lastIndexOf('\n', offset - 1) + 1
  const line = text.slice(start, offset)
  const [lead = ''] = line.match(/^\s*(- +)*/) ?? []
  const rest = line.slice(lead.length)
  const path = enclosingKeys(text, start, lead)
  const colon = rest.search(/:(\s|$)/)
  return colon < 0
    ? { path, ...typedIn(rest, offset) }
    : { path, key: unquoted(rest.slice(0, colon)), ...typedIn(rest.slice(colon + 1), offset) }
}

function typedIn(part: string, offset: number) {
  const typed = part.trimStart()
  return { typed, from: offset - typed.length }
}

/** openBracket returns the offset of the innermost unclosed { or [, or -1. */
function openBracket(text: string, offset: number): number {
  let closed = 0
  for (let i = offset - 1; i >= 0 && offset - i < maxLookback; i--) {
    const char = text[i]
    if (char === '}' || char === ']') closed++
    else if ((char === '{' || char === '[') && closed > 0) closed--
    else if (char === '[' || (char === '{' && text[i - 1] !== '$')) return i
    else if (char === '\n' && closed === 0 && /^[A-Za-z]/.test(text.slice(i + 1, i + 2))) return -1 // a top-level key
  }
  return -1
}

function lastComma(text: string, from: number, to: number): number {
  let depth = 0
  let after = from
  for (let i = from; i < to; i++) {
    const char = text[i]
    if (char === '{' || char === '[') depth++
    else if (char === '}' || char === ']') depth--
    else if (char === ',' && depth === 0) after = i + 1
  }
  return after
}

/** enclosingKeys returns the path of the line at start, given its leading indentation and dashes. */
function enclosingKeys(text: string, start: number, lead: string): string[] {
  const path: string[] = []
  let depth = lead.length
  if (lead.includes('-')) {
    path.unshift('[]')
    depth = lead.indexOf('-') + 1 // A list may have the same indentation as its key.
  }
  for (let end = start - 1; end > 0 && depth > 0;) {
    const begin = text.lastIndexOf('\n', end - 1) + 1
    const line = text.slice(begin, end)
    end = begin - 1
    const found = line.match(/^(\s*)((?:- +)*)([^\s#:][^:#]*):/)
    if (!found) continue
    const [, spaces = '', dashes = '', name = ''] = found
    const own = spaces.length + dashes.length
    if (own >= depth) continue
    path.unshift(unquoted(name))
    depth = own
    if (dashes) {
      path.unshift('[]')
      depth = spaces.length + 1
    }
  }
  return path
}
