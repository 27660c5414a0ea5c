import type { Schemas } from '../../api'

type Input = Schemas['ModelInput']

/**
 * imageSide returns the side length if the inputs are all numeric and could be the pixels of a square image, else 0.
 */
export function imageSide(inputs: Input[]): number {
  const side = Math.sqrt(inputs.length)
  return Number.isInteger(side) && inputs.every((input) => input.kind === 'number') ? side : 0
}

/** Picture draws values as a square grayscale image. */
export function Picture({ side, values }: { side: number; values: number[] }) {
  const min = Math.min(...values)
  const range = Math.max(...values) - min || 1
  return (
    <svg
      className="models-picture"
      viewBox={`0 0 ${side} ${side}`}
      shapeRendering="crispEdges"
      role="img"
      aria-label={`Input values as a ${side} by ${side} image`}
    >
      {values.map((value, i) => {
        const x = i % side
        const y = Math.floor(i / side)
        return <rect key={`${x} ${y}`} x={x} y={y} width="1" height="1" fillOpacity={(value - min) / range} />
      })}
    </svg>
  )
}
