import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { contract as firstContract } from '../../packages/examples/src/tracker/v1.js'
import { contract as lastContract } from '../../packages/examples/src/tracker/v4.js'
import { exampleModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const tracker = (name: string): string => exampleModule(`tracker/${name}`)
const oldIssue = (id: string) => ({ title: id, state: 'open', assignee: { name: 'Ada Byron King' } }) as const
const newIssue = (id: string) =>
  ({ summary: id, state: 'open', assignee: { given: 'Ada', family: 'Byron King' } }) as const
const patiently = { timeout: 60_000 }

test('three peers chain an extension and two derived upgrades, and keep every issue through a kill, a rollback and a revert', async () => {
  const author = await AuthorWorkspace.with({})
  const peers = await author.start(`--class ${tracker('v1')}`, 3)
  const [ada, ben, cleo] = peers as readonly [LocalPeer, LocalPeer, LocalPeer]
  const client = await author.network.client()
  const oldClient = (peer: LocalPeer) => client.object(firstContract, peer.id, { version: 1, deadlineMs: 60_000 })
  const newClient = (peer: LocalPeer) => client.object(lastContract, peer.id, { version: 4, deadlineMs: 60_000 })
  const tokens = new Map<LocalPeer, string>()
  for (const peer of peers) tokens.set(peer, await oldClient(peer).logIn({ name: 'Grace Hopper' }))

  const saved: string[] = []
  let count = 0
  async function save(peer: LocalPeer, version: 1 | 4): Promise<void> {
    const [token, id] = [tokens.get(peer)!, `issue-${++count}`]
    await (version === 1
      ? oldClient(peer).save(token, id, oldIssue(id))
      : newClient(peer).save(token, id, newIssue(id)))
    saved.push(id)
  }
  /** Runs a step while an old client writes at two peers. */
  async function underLoad(step: () => Promise<unknown>): Promise<void> {
    const writes: Array<Promise<void>> = []
    const timer = setInterval(() => writes.push(save(ada, 1), save(ben, 1)), 200)
    await step().finally(() => clearInterval(timer))
    await Promise.all(writes)
  }
  async function expectAllIssues(version: 1 | 4): Promise<void> {
    const [connect, issue] = version === 1 ? [oldClient, oldIssue] : [newClient, newIssue]
    const expected = Object.fromEntries(saved.map(id => [id, issue(id)]))
    for (const peer of peers)
      await expect.poll((): Promise<unknown> => connect(peer).list(), patiently).toEqual(expected)
  }
  const runs = (peer: LocalPeer, version: number) =>
    peer.until(`runs version ${version}`, ({ running }) => running.version === version)

  await underLoad(async () => {
    await author.succeed(`release ${tracker('v2')} ${quickReleaseOptions} --schedule eager`)
    await author.succeed(`release ${tracker('rename-title')} ${quickReleaseOptions} --schedule eager`)
  })
  expect(await fetchJson(cleo, 'search', ['issue-1'], 2)).toContain('issue-1')

  // Only ada and cleo upgrade, and cleo is killed on trial.
  await author.succeed(`release ${tracker('split-name')} --yes --probation 0s --stable 1h --schedule manual --no-wait`)
  for (const peer of peers) await save(peer, 4)
  await underLoad(async () => {
    for (const peer of [ada, cleo]) await author.succeed(`peer approve 4 --data ${peer.dataDirectory}`)
    await Promise.all([runs(ada, 4), runs(cleo, 4)])
    await save(cleo, 4)
    await cleo.kill()
    await cleo.start({ words: ['--http', '0'] })
  })
  for (const peer of [ada, ben]) await save(peer, 4)
  await newClient(ada).comment(tokens.get(ada)!, 'issue-1', 'on trial')
  await expectAllIssues(4)
  expect(await oldClient(ben).copies('issue-1')).toEqual(peers.map(() => oldIssue('issue-1')))

  await underLoad(() => author.succeed(`revert ${quickReleaseOptions}`))
  for (const peer of peers) await runs(peer, 3)
  await expectAllIssues(1)

  // This time the peers commit, and go back afterwards.
  await underLoad(async () => {
    await author.succeed(`release ${tracker('split-name')} ${quickReleaseOptions} --schedule eager`)
    await author.succeed(`revert ${quickReleaseOptions} --schedule eager`)
  })
  for (const peer of peers) await runs(peer, 6)
  await expectAllIssues(1)
  expect(await oldClient(ada).comments('issue-1')).toEqual([{ author: { name: 'Grace Hopper' }, text: 'on trial' }])
  await author.succeed('status --check')
})
