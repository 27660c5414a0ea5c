// Pure functions that decide how a file is previewed.

/** FileRef identifies a step output or a logged artifact. */
export interface FileRef {
  run: string
  /** The step and output, or the path of a logged artifact. */
  output: string
  /** The file name, whose extension indicates the format. */
  name: string
  bytes?: number
  directory?: boolean
  /** The CLI command that downloads the file. */
  command: string
}

const imageTypes = new Map([
  ['svg', 'image/svg+xml'],
  ['jpg', 'image/jpeg'],
  ...['jpeg', 'png', 'gif', 'webp', 'avif', 'bmp'].map((extension) => [extension, `image/${extension}`] as const),
])

/** imageType returns the media type of an image that browsers can show. */
export const imageType = ({ name, directory }: FileRef) =>
  directory ? undefined : imageTypes.get(name.slice(name.lastIndexOf('.') + 1).toLowerCase())

/** isTable reports whether to read a file as a table. A directory may be a table in several files. */
export const isTable = ({ name, directory }: FileRef) => Boolean(directory) || /\.(parquet|(csv|tsv)(\.(gz|zst))?)$/i.test(name)

/** decodeText decodes UTF-8, or returns undefined for binary content. If more follows, a partial character is dropped. */
export function decodeText(bytes: Uint8Array, more: boolean): string | undefined {
  return bytes.includes(0) ? undefined : new TextDecoder().decode(bytes, { stream: more })
}

/** Deeper levels are not indented further, so that the output stays proportional to the input. */
const maxIndent = 12

/**
 * indentJSON indents JSON that is written on one line. It does not parse the values, so it keeps large integers exact,
 * and accepts NaN and text that was cut off.
 */
export function indentJSON(text: string): string {
  if (text.trim().includes('\n')) return text
  let depth = 0
  const newline = (change: number) => {
    depth = Math.max(0, depth + change)
    return `\n${'  '.repeat(Math.min(depth, maxIndent))}`
  }
  return text.replace(/"(?:[^"\\]|\\.)*"?|\{\}|\[\]|[{}[\]]|[,:] ?/g, (token) => {
    if (token === '{' || token === '[') return token + newline(1)
    if (token === '}' || token === ']') return newline(-1) + token
    if (token[0] === ',') return `,${newline(0)}`
    return token[0] === ':' ? ': ' : token
  })
}
