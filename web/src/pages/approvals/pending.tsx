// Pending approvals with their buttons, for the approvals page, the home page and the page of a run.
import { type FormEvent, useState } from 'react'
import { Link } from 'wouter'
import { type ApiResponse, useGet, usePost } from '../../api'
import { Button, Command, Dialog, Notice, Time } from '../../ui'
import './approvals.css'

export type Pending = NonNullable<ApiResponse<'/approvals'>['approvals']>[number]
type Decision = 'approve' | 'reject'

const labels = { approve: 'Approve', reject: 'Reject' }

/** PendingApprovals shows the first few pending approvals of a run and its child runs, or of all runs, if there are any. */
export function PendingApprovals({ run }: { run?: string }) {
  const { approvals = [], total = 0 } = useGet('/approvals', run ? { run } : {}).data ?? {}
  const shown = approvals.slice(0, 5)
  if (shown.length === 0) return null
  return (
    <section className="approvals" aria-label="Waiting for approval">
      <h2>Waiting for approval</h2>
      <ApprovalList approvals={shown} />
      {total > shown.length && <Link href="/approvals">{(total - shown.length).toLocaleString('en-US')} more</Link>}
    </section>
  )
}

export function ApprovalList({ approvals }: { approvals: Pending[] }) {
  // The dialog keeps the request that the user read, even if the list changes meanwhile.
  const [open, setOpen] = useState<{ pending: Pending; decision: Decision }>()
  return (
    <>
      <ul className="approval-list">
        {approvals.map((pending) => (
          <li key={`${pending.run}/${pending.step}`}>
            <Request pending={pending} />
            <p className="approval-buttons">
              <Button disabled={Boolean(pending.cannot_approve)} onClick={() => setOpen({ pending, decision: 'approve' })}>
                Approve…
              </Button>
              <Button disabled={Boolean(pending.cannot_reject)} onClick={() => setOpen({ pending, decision: 'reject' })}>
                Reject…
              </Button>
            </p>
          </li>
        ))}
      </ul>
      {open && <DecisionDialog {...open} onClose={() => setOpen(undefined)} />}
    </>
  )
}

function Request({ pending }: { pending: Pending }) {
  return (
    <div>
      <p>
        <Link href={`/runs/${pending.run}`}>
          {pending.workflow} {pending.run}
        </Link>{' '}
        <b>{pending.step}</b>
      </p>
      {pending.approval?.message && <p className="approval-message">{pending.approval.message}</p>}
      <p className="faint">
        Requested <Time at={pending.requested_at} />
        {pending.submitter && ` for ${pending.submitter}`} · role {pending.approval?.role}
        {pending.expires_at && (
          <>
            {' · expires '}
            <Time at={pending.expires_at} />
          </>
        )}
      </p>
      {pending.cannot_approve && <p className="faint">You cannot approve: {pending.cannot_approve}</p>}
    </div>
  )
}

function DecisionDialog({ pending, decision, onClose }: { pending: Pending; decision: Decision; onClose: () => void }) {
  const [comment, setComment] = useState('')
  const decide = usePost('/runs/{run}/approval')
  const { run, step, attempt } = pending
  const send = (event: FormEvent) => {
    event.preventDefault()
    decide.mutate({ parameters: { run: String(run) }, body: { step, attempt, decision, comment } }, { onSuccess: onClose })
  }
  return (
    <Dialog title={`${labels[decision]} ${step} of run ${run}`} onClose={onClose}>
      <form className="approval-form" onSubmit={send}>
        {pending.approval?.message && <p className="approval-message">{pending.approval.message}</p>}
        <label>
          <span>Comment (optional)</span>
          <input value={comment} maxLength={1000} onChange={(event) => setComment(event.target.value)} />
        </label>
        {decide.error && <Notice kind="error">{decide.error.message}</Notice>}
        <p className="approval-buttons">
          <Button kind="full" submit busy={decide.isPending && 'Sending…'}>
            {labels[decision]}
          </Button>
          <Button onClick={onClose}>Cancel</Button>
        </p>
        <Command line={`weir run ${decision} ${run} --step ${step}`} />
      </form>
    </Dialog>
  )
}
