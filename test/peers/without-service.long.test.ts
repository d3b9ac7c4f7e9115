import { execSync } from 'node:child_process'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fetchMetrics } from '../fixtures/metrics.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { listHostPids } from '../fixtures/processes.js'

const server = (release: string): string => `
import { createServer } from 'node:http'
createServer((_, response) => response.end('"${release}"')).listen(Number(process.argv[2]), '127.0.0.1')`

test('an author releases, reverts and backs up through a member without a service', async () => {
  const author = await AuthorWorkspace.with({ 'one/main.mjs': server('one'), 'two/main.mjs': server('two') })
  await author.succeed('network create --no-passphrase --class none --program one -- {node} main.mjs {port}')
  const vendor = author.network.addPeer('vendor')
  // Only the vendor's peer can then sign the timestamp that each release needs.
  execSync('mkdir -m 700 online && mv keys/snapshot-* keys/timestamp-* online', { cwd: author.path('.') })
  await vendor.start({ words: ['--online-keys', author.path('online')] })
  expect(await author.succeed('status --check')).toMatch(/runs +no service[^]*no member has a service yet/)

  // The first customer has only the vendor's peer to learn from.
  const customer = author.network.addPeer('customer')
  await customer.start({ words: ['--http', '0', '--allow-programs', '--set', 'shareOutput=true'] })
  await vendor.until('sees the customer serve', ({ peers }) => peers[0]?.served !== undefined)
  expect(await fetchJson(customer, '/')).toBe('one')
  const mirror = author.network.addPeer('mirror')
  await mirror.start({ className: 'none' })
  await mirror.until('has joined', ({ joined }) => joined)
  expect(await author.fail(2, `member group north --add ${vendor.id} --yes`)).toContain('has no service')

  const released = await author.succeed(`release two ${quickReleaseOptions}`)
  expect(released).toContain('changed main.mjs')
  expect(released).toContain('committed at 1 of 1 live peers')
  expect(released).toMatch(
    /peer-2 (compared 1 of 1 recent read|skipped the rehearsal, because this peer has no sandbox)/
  )
  expect(await fetchJson(customer, '/')).toBe('two')
  const bundlesAt = ({ dataDirectory }: typeof vendor) =>
    readdirSync(join(dataDirectory, 'bundles')).filter(each => /^[0-9a-f]{64}$/.test(each))
  await expect.poll(() => bundlesAt(mirror), { timeout: 30_000 }).toEqual(bundlesAt(vendor))
  await mirror.stop()

  expect(await author.succeed(`revert --on current ${quickReleaseOptions}`)).not.toContain('silent peer')
  expect(await fetchJson(customer, '/')).toBe('one')
  expect((await vendor.control.rollOut(3)).peers.map(each => each.peer)).toEqual([customer.id])
  expect((await customer.status()).needed.flatMap(each => each.peers)).toEqual([])
  expect(await listHostPids(vendor.pid!)).toEqual([])
  expect(await fetchMetrics(vendor)).toContain('instar_version{is="running"} 3\ninstar_version{is="newest"} 3\n')

  await author.succeed('peer backup vendor.tar')
  await vendor.stop()
  rmSync(vendor.dataDirectory, { recursive: true })
  await author.succeed('peer restore vendor.tar --yes')
  await vendor.start()
  expect(await vendor.status()).toMatchObject({ class: 'none', joined: true, newest: 3 })
})
