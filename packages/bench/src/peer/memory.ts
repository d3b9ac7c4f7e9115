import { setTimeout as delay } from 'node:timers/promises'
import type { store } from '../fixtures/store.js'
import { importFrom, type Build } from '../other-build.js'
import { findInTree, memoryMB, ownMemoryMB } from '../processes/usage.js'
import type { Rest } from './subjects.js'

const patienceMs = 600_000

/** Measures all processes of a peer except its program. The status and the program are polled meanwhile, as a monitor would. */
export async function measureBesideProgram(build: Build, { restMs, signal }: Rest): Promise<{ memory: number }> {
  const network = await build.createLocalNetwork({ classes: [build.fixture('bench-program')] })
  try {
    const peer = network.addPeer('peer')
    await peer.start({ words: ['--allow-programs', '--http', '0'] })
    await peer.until('serves its program', ({ served }) => served !== undefined)
    const about = async () => (await (await fetch(`${peer.httpUrl}/about`)).json()) as { port: number }
    const { port } = await about()
    for (const endMs = performance.now() + restMs; performance.now() < endMs;) {
      await Promise.all([peer.status(), about()])
      await delay(5000, undefined, { signal })
    }
    const { pid = 0 } = peer
    return { memory: memoryMB(pid) - ownMemoryMB(findInTree(pid, `main.js\0${port}`) ?? 0) }
  } finally {
    await network.stop()
  }
}

/** Measures the peer process, without its host, after it has rested and then committed `count` patches at five calls a second. */
export async function measureAfterReleases(
  build: Build,
  count: number,
  { restMs, signal }: Rest
): Promise<{ memory: number }> {
  const fixture = await importFrom<{ store: typeof store }>(build.clone, 'bench/dist/fixtures/store.js')
  const network = await build.createLocalNetwork({ classes: [build.fixture('store')] })
  let calling: NodeJS.Timeout | undefined
  try {
    const peer = network.addPeer('peer')
    await peer.start({ timing: { introduceGraceMs: 0 } })
    await delay(restMs, undefined, { signal })
    // Commands in this process make the releases follow each other closely, so that the peer is never idle.
    process.env['INSTAR_SET_UP_IN_PROCESS'] = '1'
    const object = (await network.client()).object(fixture.store, peer.id, { version: 1, deadlineMs: patienceMs })
    const failures: unknown[] = []
    calling = setInterval(() => void object.write(0, 1).catch((thrown: unknown) => failures.push(thrown)), 200)
    for (let version = 2; version <= count + 1; version++) {
      signal.throwIfAborted()
      const module = build.fixture(version % 2 === 0 ? 'store-patch' : 'store')
      await network.upgrade(peer, { modules: [module], stable: '0s' })
      await peer.until(`has committed version ${version}`, ({ floor }) => floor === version, patienceMs)
      if (failures.length > 0) throw failures[0]
    }
    return { memory: ownMemoryMB(peer.pid ?? 0) }
  } finally {
    delete process.env['INSTAR_SET_UP_IN_PROCESS']
    clearInterval(calling)
    await network.stop()
  }
}
