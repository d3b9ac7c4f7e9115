import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { runInstar } from '@instar/cli/testing'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { needs } from '../fixtures/needs.js'
import {
  add,
  adoptDiary,
  expectKeptAside,
  instar,
  network,
  peer,
  pollOptions,
  read,
  release,
  showProposal,
  untilPhase,
  untilRehearsed,
  untilServing
} from './diary.js'

afterEach(() => network.stop())

test('a failed trial of a class with --back copy keeps its data until the operator deletes it, and status says where', () =>
  expectKeptAside('managed'))

test(
  'a program that needs the network asks its operator once, and later rehearsals are skipped with a warning',
  needs('bubblewrap'),
  async () => {
    let requests = 0
    const upstream = createServer((_, response) => response.end(String(++requests))).listen(0, '127.0.0.1')
    onTestFinished(() => void upstream.close())
    await once(upstream, 'listening')
    await adoptDiary({ upstream: `http://127.0.0.1:${(upstream.address() as AddressInfo).port}` })
    await release('fragile', { schedule: 'eager', stable: '0s' })
    await peer.until('is inconclusive', ({ versions }) => versions.at(-1)?.doubt !== undefined)
    expect(requests).toBe(1)
    await peer.control.approve(2)
    await untilPhase('committed')
    await release('first', { schedule: 'eager' })
    expect((await untilPhase('trial')).warnings?.join()).toContain('nor the running version starts in isolation')
  }
)

test(
  'after an exact rollback, a second attempt gets a warning, and the snapshot can be restored',
  needs('bubblewrap'),
  async () => {
    const folder = await adoptDiary()
    await release('fragile', { back: 'exact' })
    await untilRehearsed()
    await peer.control.approve(2)
    await untilPhase('trial')
    await add('new')
    await peer.control.rollBack(2)
    await untilPhase('rolledBack')
    expect(await read()).toBe('old new')
    await instar('peer', 'policy', 'highest-version', '1')
    expect(await showProposal()).toContain('including the new fragile.index')
    expect(await runInstar(['resume', '--local', '2', '--data', peer.dataDirectory])).toMatchObject({
      code: 1,
      out: expect.stringContaining('including the new fragile.index') as string,
      err: expect.stringContaining('allows no version above 1') as string
    })
    await peer.stop()
    await instar('peer', 'restore', '1', '--yes')
    await peer.start()
    expect((await untilServing()).warnings?.join() ?? '').not.toContain('exact rollback')
    expect(await read()).toBe('old ')
    expect(await readdir(folder)).not.toContain('fragile.index')
  }
)

test(
  'adopted data stays at its path through an upgrade and gc, and rehearsals do not touch it',
  needs('bubblewrap'),
  async () => {
    const folder = await adoptDiary()
    await release('fragile', { stable: '0s' })
    expect((await untilRehearsed()).warnings).toBeUndefined()
    expect(await readdir(folder)).not.toContain('fragile.index')
    await peer.control.approve(2)
    await untilPhase('committed')
    await add('new')
    await release('broken')
    await untilPhase('failed')
    expect(await readdir(folder)).not.toContain('broken.index')
    await instar('peer', 'policy', 'old-states', '0s', '1GiB')
    expect(await instar('peer', 'gc')).toMatch(/Deleted.*\n +state of version 1/)
    await peer.kill()
    await peer.start()
    await untilServing()
    expect([await read(), await readFile(join(folder, 'text'), 'utf8')]).toEqual(['old new', 'old new'])
  }
)

test('without bubblewrap, a broken release first starts in the real upgrade, which undoes its changes', async () => {
  vi.stubEnv('PATH', '/nonexistent')
  const folder = await adoptDiary().finally(() => vi.unstubAllEnvs())
  expect(await instar('status')).toMatch(/no sandbox.*install the package bubblewrap.*programs are not rehearsed/)
  await release('broken')
  await untilRehearsed()
  expect(await showProposal()).toContain('(`bwrap`) is not installed')
  await peer.control.approve(2)
  await peer.until('has tried', ({ problems }) => problems.join().includes('ended before it was ready'))
  await peer.control.hold(2)
  expect(await read()).toBe('old ')
  await expect.poll(() => readdir(folder), pollOptions).toEqual(['.instar-peer', 'first.index', 'home', 'text'])
})
