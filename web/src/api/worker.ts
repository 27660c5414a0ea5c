// A shared worker that relays one event stream to all tabs, because browsers allow only six connections per host.
import { listen, type StreamEvent } from './stream'

const tabs = new Set<MessagePort>()
let lastStatus: StreamEvent | undefined

const stream = listen((message) => {
  if (message.kind !== 'changes') lastStatus = message
  for (const tab of tabs) tab.postMessage(message)
})

addEventListener('connect', (event) => {
  const tab = (event as MessageEvent).ports[0]
  if (!tab) return
  tab.onmessage = ({ data }) => {
    if (data === 'gone') {
      tabs.delete(tab)
      return
    }
    tabs.add(tab)
    if (lastStatus) tab.postMessage(lastStatus)
    stream.reconnect()
  }
})
