import type { ReactNode } from 'react'
import { Link } from 'wouter'

export interface ButtonProps {
  children: ReactNode
  /** Use full for the primary action, at most once per page. */
  kind?: 'full' | 'plain' | 'quiet'
  onClick?: () => void
  /** A console path. If set, the button is a link and onClick is ignored. */
  href?: string
  /** The label while an action is pending, such as "Canceling…". It also disables the button. */
  busy?: string | false
  disabled?: boolean
  /** The tooltip, preferably the equivalent CLI command. */
  title?: string
  /** The accessible name, if children is a symbol such as ⋯. */
  name?: string
  submit?: boolean
}

export function Button({ children, kind = 'plain', onClick, href, busy, disabled, title, name, submit }: ButtonProps) {
  if (href)
    return (
      <Link className="button" data-kind={kind} href={href} title={title}>
        {children}
      </Link>
    )
  return (
    <button
      className="button"
      type={submit ? 'submit' : 'button'}
      data-kind={kind}
      onClick={onClick}
      disabled={disabled || Boolean(busy)}
      title={title}
      aria-label={name}
    >
      {busy || children}
    </button>
  )
}
