import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Json } from '@instar/formats'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { checkProcessState } from '../fixtures/processes.js'

describe('the host of a peer without a sandbox', () => {
  let network: LocalNetwork
  let peer: LocalPeer
  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('meddler')] })
    peer = network.addPeer('first')
    // Crashes count as a row if the host ran for less than `retryMaxMs` between them.
    await peer.start({ words: ['--set', 'sandbox=false'], timing: { retryMinMs: 50, retryMaxMs: 60_000 } })
  })
  afterAll(() => network.stop())

  const call = async (method: string, ...args: Json[]): Promise<Json> =>
    (await peer.control.call({ method, args, timeoutMs: 30_000 })).result

  test.each(['host', 'peer'])('takes its helper processes along if the %s is killed', async victim => {
    const helper = Number(await call('startHelper'))
    expect(await checkProcessState(helper)).toBe('running')
    const { host } = await peer.until('has a host', status => status.host.pid !== undefined)
    if (victim === 'host') process.kill(host.pid!, 'SIGKILL')
    else await peer.kill()
    await expect.poll(() => checkProcessState(helper), { timeout: 10_000 }).toBe('ended')
    if (victim === 'peer') await peer.start()
  })

  test('that was suspended when its peer was killed is ended at the next start, and its state is kept', async () => {
    expect(await call('add')).toBe(1)
    const { host } = await peer.until('has a host', status => status.host.pid !== undefined)
    const helper = Number(await call('startHelper'))
    process.kill(host.pid!, 'SIGSTOP')
    await peer.kill()
    expect(await readFile(`/proc/${host.pid}/stat`, 'utf8')).toMatch(/\) T /)

    await peer.start()
    expect(await call('add')).toBe(2)
    expect([await checkProcessState(host.pid!), await checkProcessState(helper)]).toEqual(['ended', 'ended'])
    expect(await readFile(join(peer.dataDirectory, 'log'), 'utf8')).toContain(
      'a host process that is left over from an earlier start'
    )
  })

  test('is restarted after each crash, and the peer reports a crash loop', async () => {
    // The peer refuses a call that has already crashed a host, so these three calls cause only one crash.
    const { host: before } = await peer.status()
    for (let times = 0; times < 3; times++)
      await peer.control.call({ method: 'leave', args: [], timeoutMs: 2000 }).catch(() => undefined)
    const { host: after } = await peer.until('serves again', ({ host }) => host.pid !== undefined)
    expect(after.restarts - before.restarts).toBe(1)
    let killed: number | undefined
    await peer.until('reports the crashes', ({ host: { pid }, problems }) => {
      if (problems.join().includes('keeps crashing')) return true
      if (pid !== undefined && pid !== killed) process.kill((killed = pid), 'SIGKILL')
      return false
    })
    expect(await runInstar(['status', '--check', '--data', peer.dataDirectory])).toMatchObject({ code: 1 })
    expect(await call('add')).toBeGreaterThan(2)
  })

  test('has a policy whose changes appear in the audit log', async () => {
    expect(await runInstar(['peer', 'policy', 'hold', 'on', '--data', peer.dataDirectory])).toMatchObject({ code: 0 })
    await peer.stop()
    const folder = join(peer.dataDirectory, 'audit')
    const audit = await Promise.all((await readdir(folder)).map(async name => readFile(join(folder, name), 'utf8')))
    expect(audit.join('')).toContain('"event":"policyChanged"')
  })
})
