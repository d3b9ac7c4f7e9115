import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { idempotencyHeader, peer, sendRequest, startHttpPeer, untilRuns } from './http.js'

const put = (key: string) => sendRequest('POST /put', idempotencyHeader(key), JSON.stringify([key, 'title']))

async function restore(version: number): Promise<void> {
  await peer.stop()
  expect((await runInstar(['peer', 'restore', `${version}`, '--yes', '--data', peer.dataDirectory])).code).toBe(0)
  await peer.start()
  await untilRuns(version)
  await peer.until('serves', ({ served }) => served !== undefined)
}

test('a retry gets no success for a write that a restore to a higher version has discarded', async () => {
  await startHttpPeer('cards/v1')
  await network.upgrade(peer, { modules: [fixtureModule('cards/v2')], stable: '0s' })
  await peer.until('commits version 2', ({ floor }) => floor === 2)
  await restore(1)
  const { status } = await put('discarded')
  expect(status).toBeLessThan(300)
  await restore(2)
  expect(await put('discarded')).toMatchObject({ status: 409, body: { code: 'AnswerTooOld' } })
  await put('kept')
  expect(await put('kept')).toMatchObject({ status, headers: { 'idempotent-replayed': 'true' } })
  expect((await sendRequest('GET /list')).body).toEqual(['kept=title*'])
})
