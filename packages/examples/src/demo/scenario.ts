import { unlessAborted } from '@instar/formats'
import type { LocalPeer, PeerStatus } from '@instar/cli/testing'
import { storeModulePath, type StoreNetwork } from './store-network.js'

type Log = (line: string) => void

/** Starts a gateway and five stores, and fills them with pages. The store `dan` is set up to be killed during its switch to version 2. */
export async function startAndFillStores(service: StoreNetwork, log: Log): Promise<void> {
  const { load, signal } = service
  await service.start({ ada: {}, ben: {}, cleo: {}, dan: { faults: 'kill-all:before:running@2' }, eve: {} })
  await unlessAborted(load.fill(await service.createGatewayClient()), signal)
  log(`five stores hold ${load.expected.size} pages of Instar's docs, with three copies of each`)
  load.start(await service.createGatewayClient(), await service.createOldVersionClient())
  log('clients edit these pages from now on, and check every answer')
}

/** Upgrades the stores to version 2, which uses version vectors. @param meanwhile runs while the killed store is down */
export async function upgradeStores(service: StoreNetwork, log: Log, meanwhile?: () => Promise<void>): Promise<void> {
  const { network, gateway, stores, statuses, load } = service
  await network.upgrade(gateway, {
    modules: [storeModulePath('causal-store')],
    title: 'Version vectors',
    schedule: storeModulePath('spare-neighbours'),
    retireAfter: '5s',
    check: true
  })
  log('version 2 is published: it changes the stored form and the protocol')
  await service.waitUntil('a store serves version 2', () => stores.some(peer => statuses.get(peer)?.served?.[1] === 2))
  load.start(await service.createNewVersionClient())

  const findKilled = () => stores.filter(({ lastEnd }) => lastEnd?.signal === 'SIGKILL')
  await service.waitUntil('a store is killed', () => findKilled().length > 0)
  for (const peer of findKilled()) {
    log(`${peer.name} is killed in the middle of its switch`)
    await Promise.all([meanwhile?.(), service.startPeer(peer).then(() => log(`${peer.name} is back`))])
  }
  await service.waitUntilAllPeers('all peers commit version 2', ({ floor }) => floor >= 2)
  log('all stores have committed version 2; the gateway still calls version 1')
}

/** The outcome of a bad release: the one store that tried it and rolled back, and the reason. */
export interface BadReleaseOutcome {
  readonly peer: LocalPeer
  readonly reason: string
}

/**
 * Releases a bad patch in the default waves, without the check of a release, and waits until its roll-out has stopped. The clients'
 * workload must be running.
 *
 * @throws Error unless exactly one store has tried the patch, and has rolled back
 */
export async function releaseBadPatch(service: StoreNetwork, module: string): Promise<BadReleaseOutcome> {
  const { network, gateway, stores, statuses } = service
  const version = (await gateway.status()).newest + 1
  await network.upgrade(gateway, { modules: [module], title: 'A bad patch', schedule: 'waves', stable: '1m' })
  const progressIn = (status?: PeerStatus) => status?.versions.find(each => each.version === version)
  const hasStopped = (peer: LocalPeer) => {
    const { phase, spread } = progressIn(statuses.get(peer)) ?? {}
    return phase === 'rolledBack' || (phase === 'waiting' && spread?.failing === 1)
  }
  await service.waitUntil(`version ${version} stops at one store`, () => stores.every(hasStopped))
  const [peer, ...others] = stores.filter(each => progressIn(statuses.get(each))?.phase === 'rolledBack')
  if (peer === undefined || others.length > 0) throw new Error(`version ${version} did not stop at one store`)
  return { peer, reason: progressIn(statuses.get(peer))?.reason ?? '' }
}

/** Runs the whole demo, and returns its summary. The peers keep running. @throws Error if a response is wrong, or a step takes too long */
export async function runDemoScenario(service: StoreNetwork, log: Log): Promise<readonly string[]> {
  const { load } = service
  await startAndFillStores(service, log)
  await upgradeStores(service, log, async () => {
    await service.addStore('fay')
    log('fay joins as a sixth store, and gets its share of the pages')
  })

  // Only writes through version 2's contract run the faulty code. So replace the client of version 1 with a second client of version 2.
  await load.stop()
  load.start(
    await service.createGatewayClient(),
    await service.createNewVersionClient(),
    await service.createNewVersionClient()
  )
  log('version 3 is a bad patch: it loses third copies, which no client notices')
  const { peer, reason } = await releaseBadPatch(service, storeModulePath('thin-copies'))
  log(`${peer.name} has rolled back, and the other stores never run version 3`)

  await service.waitUntilFullyReplicated()
  await load.readAll(await service.createOldVersionClient())
  return [
    `Version 3 stopped at ${peer.name}: ${reason}`,
    '',
    ...[...load.counts].map(
      ([name, each]) => `Client ${name}: ${each.answered} right answers, ${each.repeated} retries`
    ),
    `Each of the ${load.expected.size} pages has its last edit at exactly three stores.`
  ]
}
