import { render } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { loadNetwork, moveUrlSecretToLocalStorage, NetworkContext, usePolling } from './api.js'
import { formatClockTime, Heading, TextWithInlineCommands } from './elements.js'
import { OverviewView } from './overview.js'
import { PeersView, PeerView } from './peers.js'
import { ReleasesView, ReleaseView } from './releases.js'
import { TrustView } from './trust.js'

const sections = { '': 'Overview', releases: 'Releases', peers: 'Peers', trust: 'Trust' }

function App() {
  const { value: network, error } = usePolling('network', loadNetwork)
  const [address, setAddress] = useState(location.hash)
  const main = useRef<HTMLElement>(null)
  useEffect(() => {
    addEventListener('hashchange', () => {
      moveUrlSecretToLocalStorage()
      setAddress(location.hash)
      // Move the focus, so that keyboard navigation and screen readers continue at the top of the new view.
      main.current?.focus({ preventScroll: true })
      scrollTo(0, 0)
    })
  }, [])
  const [, section = '', id] = address.split('/')
  const name = network?.nameOf(network.status.peer)
  useEffect(() => {
    if (name !== undefined) document.title = `${name} · Instar`
  }, [name])
  return (
    <>
      <header class="top">
        <a class="brand" href="#/">
          <img src="icon.svg" alt="" width="24" height="24" /> Instar
        </a>
        <nav>
          {Object.entries(sections).map(([path, title]) => (
            <a href={`#/${path}`} aria-current={path === section && 'page'}>
              {title}
            </a>
          ))}
        </nav>
        {network && (
          <a
            class={`connection dot ${error === undefined ? 'committed' : 'failed'}`}
            href={`#/peers/${network.status.peer}`}
          >
            {error === undefined ? 'Live from' : 'No connection to'} <b>{name}</b>
          </a>
        )}
      </header>
      <main ref={main} tabIndex={-1} class={error === undefined ? '' : 'outdated'}>
        {network === undefined && <Heading title={error === undefined ? 'Loading…' : 'No connection'} />}
        {error !== undefined && (
          <p class="banner failed" role="alert">
            <TextWithInlineCommands text={error} />{' '}
            {network &&
              `This page shows the state of ${formatClockTime(network.nowMs, network.nowMs)}, and keeps trying.`}
          </p>
        )}
        {network && (
          <NetworkContext.Provider value={network}>
            <View key={address} section={section} id={id} />
          </NetworkContext.Provider>
        )}
      </main>
    </>
  )
}

function View({ section, id }: { section: string; id: string | undefined }) {
  if (section === 'releases') return Number(id) > 0 ? <ReleaseView version={Number(id)} /> : <ReleasesView />
  if (section === 'peers') return id ? <PeerView id={encodeURIComponent(id)} /> : <PeersView />
  return section === 'trust' ? <TrustView /> : <OverviewView />
}

moveUrlSecretToLocalStorage()
render(<App />, document.body)
