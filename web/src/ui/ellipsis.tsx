/** The number of trailing characters that are always visible, because long names tend to differ at the end. */
const tail = 8

/** MiddleEllipsis truncates overflowing text in the middle. */
export function MiddleEllipsis({ text }: { text: string }) {
  const cut = Math.max(0, text.length - tail)
  return (
    <span className="ellipsis" title={text}>
      <span>{text.slice(0, cut)}</span>
      <span>{text.slice(cut)}</span>
    </span>
  )
}
