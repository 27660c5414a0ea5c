// The page that lists all pending approvals.
import { useGet } from '../../api'
import { Empty, Page, QueryView } from '../../ui'
import { ApprovalList } from './pending'

export default function Approvals() {
  const query = useGet('/approvals')
  return (
    <Page title="Approvals">
      <QueryView query={query}>
        {({ approvals = [], total = 0 }) =>
          approvals.length === 0 ? (
            <Empty command="weir operator show approve">No step is waiting for approval. To add one to a workflow, see:</Empty>
          ) : (
            <>
              <ApprovalList approvals={approvals} />
              {total > approvals.length && <p className="faint">{(total - approvals.length).toLocaleString('en-US')} more are pending.</p>}
            </>
          )
        }
      </QueryView>
    </Page>
  )
}
