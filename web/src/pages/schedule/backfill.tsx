import { useMutation } from '@tanstack/react-query'
import { useState } from 'react'
import { remove, type Schemas, usePost } from '../../api'
import { Button, Command, Dialog, Notice } from '../../ui'

/** BackfillProgress shows the current or last backfill of a schedule. */
export function BackfillProgress({ name, backfill }: { name: string; backfill: Schemas['Backfill'] }) {
  const cancel = useMutation({ mutationFn: () => remove('/schedules/{name}/backfill', { name }) })
  const { total = 0, succeeded = 0, failed = 0, cancelled = 0, skipped = 0, active = [], stopped, ended_at: ended } = backfill
  const done = succeeded + failed + cancelled + skipped
  const counts = Object.entries({ succeeded, failed, cancelled, skipped, running: active.length }).filter(([, n]) => n > 0)
  return (
    <div className="backfill">
      {!ended && <progress aria-label="Backfill progress" value={done} max={total} />}
      <span>
        {ended ? 'Last backfill' : 'Backfill'}: {done} of {total} done
        {counts.length > 0 && ` (${counts.map(([label, n]) => `${n} ${label}`).join(', ')})`}.{stopped && ` Stopped: ${stopped}.`}
        {backfill.waits_for && ` Waiting for schedule ${backfill.waits_for} to work off its triggers.`}
      </span>
      {!ended && (
        <Button busy={cancel.isPending && 'Canceling…'} onClick={() => cancel.mutate()} title={`weir schedule backfill ${name} --cancel`}>
          Cancel backfill
        </Button>
      )}
      {cancel.error && <Notice kind="error">{cancel.error.message}</Notice>}
    </div>
  )
}

export function BackfillButton({ name }: { name: string }) {
  const [open, setOpen] = useState(false)
  return (
    <>
      <Button onClick={() => setOpen(true)}>Backfill…</Button>
      {open && <BackfillDialog name={name} onClose={() => setOpen(false)} />}
    </>
  )
}

/** BackfillDialog starts a backfill after it has shown the result of a dry run with the same values. */
function BackfillDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const request = usePost('/schedules/{name}/backfill')
  const [values, setValues] = useState({ from: '', to: '', concurrency: 1, rerun: false, outdated: false })
  const change = (changed: Partial<typeof values>) => {
    setValues({ ...values, ...changed })
    request.reset()
  }
  const plan = request.data?.backfill
  const count = (plan?.total ?? 0) - (plan?.skipped ?? 0)
  const flags = [
    values.from && `--from ${values.from}`,
    values.to && `--to ${values.to}`,
    `--concurrency ${values.concurrency}`,
    values.rerun && '--rerun',
    values.outdated && '--outdated',
  ]
    .filter(Boolean)
    .join(' ')
  const whySkipped = values.outdated ? 'are not outdated' : 'succeeded or are active'
  const skipsOutdated = values.outdated || values.rerun ? 0 : request.data?.outdated?.filter(({ state }) => state === 'succeeded').length
  return (
    <Dialog title={`Backfill ${name}`} onClose={onClose}>
      <form
        className="backfill-form"
        onSubmit={(event) => {
          event.preventDefault()
          request.mutate({ parameters: { name }, body: { ...values, dry_run: !plan } }, { onSuccess: plan ? onClose : undefined })
        }}
      >
        <label>
          First date{' '}
          <input type="date" required={!values.outdated} value={values.from} onChange={(event) => change({ from: event.target.value })} />
        </label>
        <label>
          Last date{' '}
          <input type="date" required={!values.outdated} value={values.to} onChange={(event) => change({ to: event.target.value })} />
        </label>
        <label>
          Concurrent runs{' '}
          <input
            type="number"
            required
            min={1}
            max={100}
            value={values.concurrency}
            onChange={(event) => change({ concurrency: Number(event.target.value) })}
          />
        </label>
        <label>
          Rerun succeeded intervals{' '}
          <input type="checkbox" checked={values.rerun} onChange={(event) => change({ rerun: event.target.checked, outdated: false })} />
        </label>
        <label>
          Only outdated intervals{' '}
          <input type="checkbox" checked={values.outdated} onChange={(event) => change({ outdated: event.target.checked, rerun: false })} />
        </label>
        {request.error && <Notice kind="error">{request.error.message}</Notice>}
        {request.data?.warnings?.map((warning) => (
          <Notice key={warning}>{warning}</Notice>
        ))}
        {plan && (
          <>
            <p>{`Intervals to run: ${count}. Skipped because they ${whySkipped}: ${plan.skipped ?? 0}.`}</p>
            {Boolean(skipsOutdated) && (
              <Notice>{`Skipped although outdated: ${skipsOutdated}. To run them, select "Only outdated intervals".`}</Notice>
            )}
            <Command line={`weir schedule backfill ${name} ${flags}`} />
          </>
        )}
        <p>
          <Button kind="full" submit disabled={Boolean(plan) && count === 0} busy={request.isPending && 'Working…'}>
            {plan ? 'Start backfill' : 'Preview'}
          </Button>{' '}
          <Button kind="quiet" onClick={onClose}>
            Cancel
          </Button>
        </p>
      </form>
    </Dialog>
  )
}
