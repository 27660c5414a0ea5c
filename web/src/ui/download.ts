/** download saves text as a file. */
export function download(name: string, type: string, text: string) {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([text], { type }))
  link.download = name
  link.click()
  URL.revokeObjectURL(link.href)
}

/** fieldOf formats a value for a CSV file, as the CLI does. A string that a spreadsheet would evaluate gets an apostrophe. */
function fieldOf(value: unknown): string {
  if (value === undefined || value === null) return ''
  const text = typeof value === 'object' ? JSON.stringify(value) : String(value)
  const isFormula = /^([\t\r]|\s*[=+\-@])/.test(text) && Number.isNaN(Number(text))
  const safe = isFormula ? `'${text}` : text
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe
}

export const toCSV = (rows: readonly (readonly unknown[])[]) => rows.map((row) => `${row.map(fieldOf).join(',')}\n`).join('')
