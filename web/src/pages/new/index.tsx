import { useState } from 'react'
import { useSearchParams } from 'wouter'
import { useGet } from '../../api'
import { Notice, Page, Skeleton } from '../../ui'
import { Compose } from './compose'
import { Start } from './start'
import '../data/data.css'
import './new.css'

export default function New() {
  const [parameters] = useSearchParams()
  const [text, setText] = useState('')
  const base = parameters.get('like') ?? parameters.get('workflow') ?? ''
  const data = parameters.get('data') ?? ''
  if (data) return <FromData key={data} data={data} label={parameters.get('label') ?? ''} />
  if (!base && !text) return <Start onText={setText} />
  return <Compose key={base} base={base} text={text} />
}

/** FromData opens the starter workflow that the server generates for a dataset. */
function FromData({ data, label }: { data: string; label: string }) {
  const query = useGet('/data/{data}/profile', { data, label })
  const [first, setFirst] = useState('')
  if (query.data?.workflow && !first) setFirst(query.data.workflow) // Set once: a refetch must not overwrite edits.
  if (first) return <Compose base="" text={first} label={query.data?.label} data={query.data?.data} />
  return (
    <Page title="New run" sentence={`Analyzing ${data} to generate a starter workflow.`}>
      {query.error && <Notice kind="error">{query.error.message}</Notice>}
      {query.data?.problem ? <Notice kind="error">{query.data.problem}</Notice> : !query.error && <Skeleton rows={10} />}
    </Page>
  )
}
