import { match } from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { InstarBuild } from '../other-build.js'
import {
  findDescendantByCommandLine,
  readProcessMemoryMB,
  readProcessTreeMemoryMB,
  readResidentMemoryMB
} from '../processes/usage.js'
import type { IdlePeriodOptions } from './subjects.js'

const waitTimeoutMs = 600_000

/**
 * Measures the memory of all processes of a peer, except the program that it runs. Meanwhile, this function polls the peer's status and the
 * program, as a monitoring system would.
 */
export async function measurePeerMemoryExcludingProgram(
  build: InstarBuild,
  { restMs, signal }: IdlePeriodOptions
): Promise<{ memory: number }> {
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
    return {
      memory:
        readProcessTreeMemoryMB(pid) - readProcessMemoryMB(findDescendantByCommandLine(pid, `main.js\0${port}`) ?? 0)
    }
  } finally {
    await network.stop()
  }
}

/**
 * Measures the memory of the peer process, without its children, during `count` releases of a program. It measures right after the fifth
 * release and right after the last one. The first release comes after `restMs`, and the peer receives five requests a second throughout.
 * `resident` includes Node's own code, and `anonymous` does not.
 */
export async function measureMemoryAfterReleases(
  build: InstarBuild,
  count: number,
  { restMs, signal }: IdlePeriodOptions
) {
  const network = await build.createLocalNetwork({ classes: [build.fixture('bench-program')] })
  let calling: NodeJS.Timeout | undefined
  try {
    const peer = network.addPeer('peer')
    await peer.start({ timing: { introduceGraceMs: 0 }, words: ['--allow-programs', '--http', '0'] })
    await peer.until('serves its program', ({ served }) => served !== undefined)
    const url = `${peer.httpUrl}/notes/1`
    const call = async () => match(await (await fetch(url)).text(), /^"x+"$/)
    const failures: unknown[] = []
    calling = setInterval(() => void call().catch((thrown: unknown) => failures.push(thrown)), 200)
    await delay(restMs, undefined, { signal })
    // Run the release commands in this process, which is faster. The releases then follow each other closely, and the peer is never idle.
    process.env['INSTAR_SET_UP_IN_PROCESS'] = '1'
    const module = `${network.directory}/program.js`
    await cp(`${build.clone}/packages/bench/dist/http/program`, `${network.directory}/program`, { recursive: true })
    await writeFile(module, (await readFile(build.fixture('bench-program'), 'utf8')).replace('../http/', './'))
    let fifth = readResidentMemoryMB(peer.pid ?? 0)
    for (let release = 1; release <= count; release++) {
      signal.throwIfAborted()
      await writeFile(`${network.directory}/program/release`, String(release))
      await network.upgrade(peer, { modules: [module], stable: '0s' })
      await peer.until(`has committed release ${release}`, ({ floor }) => floor === release + 1, waitTimeoutMs)
      if (failures.length > 0) throw failures[0]
      if (release <= 5) fifth = readResidentMemoryMB(peer.pid ?? 0)
    }
    const last = readResidentMemoryMB(peer.pid ?? 0)
    return {
      ...last,
      // Count only the growth of anonymous memory. The kernel may evict pages of Node's code at any time. That lowers the resident size,
      // but is not a real saving.
      'resident growth': (100 * (last.anonymous - fifth.anonymous)) / fifth.resident,
      'anonymous growth': 100 * (last.anonymous / fifth.anonymous - 1)
    }
  } finally {
    delete process.env['INSTAR_SET_UP_IN_PROCESS']
    clearInterval(calling)
    await network.stop()
  }
}
