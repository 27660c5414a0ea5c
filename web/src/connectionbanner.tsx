import { useEffect, useState } from 'react'
import { useConnection } from './api'

const clock = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' })

/** ConnectionBanner reports that the cluster is unreachable. The page keeps showing cached data below it. */
export function ConnectionBanner() {
  const connection = useConnection()
  const [now, setNow] = useState(Date.now())
  useEffect(() => {
    if (!connection.lost) return
    setNow(Date.now())
    const timer = setInterval(() => setNow(Date.now()), 1000)
    return () => clearInterval(timer)
  }, [connection.lost])
  if (!connection.lost) return null
  const seconds = Math.max(1, Math.ceil((connection.nextAttempt.getTime() - now) / 1000))
  return (
    <p className="lost" role="status">
      Connection lost at {clock.format(connection.since)}. Retrying in {seconds} s. {connection.reason}
    </p>
  )
}
