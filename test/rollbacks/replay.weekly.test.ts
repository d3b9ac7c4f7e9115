// test/programs/replay-rules.slow.test.ts varies the differences that a replay finds.
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { browse, keepShopping, startShop, visit } from './web-shop.js'

const options = { ...needs('bubblewrap'), timeout: 300_000 }
const trial = '--yes --stable 20s --timeout 10s'

async function usedShop(...words: string[]) {
  const { author, peers } = await startShop(1, ...words)
  await browse(peers[0])
  return { author, peer: peers[0] }
}

describe('a bad release that passes its health check', options, () => {
  test.for([
    ['no-login', 'GET /orders shows private content without a login'],
    // A busy machine can stretch the response beyond the replay's time limit.
    ['slow', /GET \/orders (takes .* instead of|gets no answer)/]
  ] as const)('is caught, and costs no caller a wrong answer: %s', async ([flaw, words]) => {
    const { author, peer } = await usedShop()
    const stop = keepShopping(peer)
    expect(await author.fail(1, `release ${flaw} ${trial}`)).toMatch(words)
    expect(await stop()).toEqual([])
    expect(await peer.status()).toMatchObject({ running: { version: 1 } })
  })

  test('is caught when the callers have gone, and an approval installs it', async () => {
    const { author, peer } = await usedShop()
    expect(await author.fail(1, `release all-500 ${quickReleaseOptions}`)).toContain('status 500')
    await author.succeed('peer approve 2')
    await peer.until('has committed', ({ floor }) => floor === 2)
    expect(await author.succeed('status')).toContain('GET / answers with status 500 (approved)')
    // The bad release answers nothing well, so nothing can hold up its repair.
    await author.succeed(`release new-look ${quickReleaseOptions}`)
    expect(await author.succeed('status')).toContain('nothing was replayed, because the running release answers no')
  })

  test('is caught if it refuses a valid token, and neither the token nor its data reaches a file', async () => {
    const { author, peer } = await usedShop()
    const authorization = `Bearer ${Date.now() + 3_600_000}`
    expect((await fetch(new URL('/stock', peer.httpUrl), { headers: { authorization } })).status).toBe(200)
    expect(await author.fail(1, `release lock-out ${quickReleaseOptions}`)).toContain('are locked out (status 401)')
    const search = [
      '-rlE',
      '--exclude-dir=bundles',
      '--exclude=main.mjs',
      `${authorization}|teapots`,
      peer.dataDirectory
    ]
    expect(spawnSync('grep', search, { encoding: 'utf8' }).stdout).toBe('')
  })

  test('is committed if it has only lost a field, but the release and the status name that field', async () => {
    const words = 'GET /orders has lost the field orders[].total'
    const { author, peer } = await usedShop()
    keepShopping(peer)
    expect(await author.succeed(`release lost-field ${trial}`)).toContain(words)
    expect(await author.succeed('status')).toContain(words)
  })

  test('is caught although a read ends the session', async () => {
    const { author, peer } = await usedShop()
    await visit(peer, 'GET /bye')
    await browse(peer)
    expect(await author.fail(1, `release no-orders ${quickReleaseOptions}`)).toContain('empty list')
    expect(await author.succeed('status')).toMatch(/GET \/bye.*: not replayed, because .*end a session/)
  })
})

describe('the replay', options, () => {
  test('passes a new look, a new field and new asset names, and does not hold up their revert', async () => {
    const { author, peer } = await usedShop()
    keepShopping(peer)
    expect(await author.succeed('release new-look --yes --stable 3s')).not.toContain('differently')
    expect((await peer.status()).replay).toEqual({ version: 2, reads: 3, sampled: 3, findings: [], differences: [] })
    await author.succeed('revert --on current --yes --stable 0s')
    expect(await author.succeed('status')).toContain('nothing was replayed, because a revert waits for no replay')
  })

  test('is skipped if this peer has the setting replay=false', async () => {
    const { author } = await usedShop('--set', 'replay=false')
    await author.succeed(`release all-500 ${quickReleaseOptions}`)
    expect(await author.succeed('status')).toContain(
      'v2: nothing was replayed, because this peer has the setting replay=false'
    )
  })

  test.for([
    ['new-look', []],
    ['no-orders', ['GET /orders answers differently after the rollback']]
  ] as const)('gives its reads to the test of an exact rollback: %s', async ([flaw, failures]) => {
    const { author, peer } = await usedShop()
    await author.succeed(`release ${flaw} ${quickReleaseOptions} --back exact --schedule manual --no-wait`)
    const { versions } = await peer.until('has rehearsed', status => status.versions.at(-1)?.rehearsed !== undefined)
    const { calls, failures: found } = versions.at(-1)!.rehearsed!.roundTrip!
    expect([calls, found.slice(0, 1)]).toEqual([3, failures])
  })

  test('shows other peers only the kind, and one resume accepts it also at a peer that rehearses later', async () => {
    const { author, peers } = await startShop(3)
    const [first, second, late] = [peers[0], peers[1]!, peers[2]!]
    for (const peer of peers) await browse(peer)
    await author.succeed(`halt --local --data ${late.dataDirectory}`)
    await author.fail(1, `release invoices-500 ${quickReleaseOptions}`)
    const seen = await late.until('sees both', status => status.peers.every(each => each.versions[0]?.isCaught))
    expect(seen.peers[0]!.versions[0]!.doubt).toBe('in a replay of recent requests, a route fails')
    expect(JSON.stringify(seen)).not.toContain('/invoices')

    // The peer that has created the network is a support member.
    expect(await author.succeed(`why ${second.id}`)).not.toContain('/invoices')
    await second.stop()
    await second.start({ words: ['--set', 'shareOutput=true'] })
    await expect.poll(() => author.succeed(`why ${second.id}`), { timeout: 60_000 }).toContain('GET /invoices/<n>')

    await author.succeed('resume 2 --yes')
    await author.succeed(`resume --local --data ${late.dataDirectory}`)
    for (const peer of [late, second, first]) {
      const { replay } = await peer.until('has committed', ({ floor }) => floor === 2)
      expect(replay).toMatchObject({ isAccepted: true, differences: [{ kind: 'error' }] })
    }
  })
})
