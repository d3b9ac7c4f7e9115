import type { RequestListener } from 'node:http'
import { connect, type AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { RecentReadSampler } from '../../src/replay/read-sample.js'
import { startListener } from '../http-listener.js'

const program: RequestListener = (request, response) => {
  const { depth, 'content-length': length } = request.headers
  void text(request).then(body => response.writeHead(207).end(JSON.stringify([request.method, depth, length, body])))
}

test.for([
  ['PROPFIND', '', {}],
  ['PROPFIND', '<allprop/>', {}],
  ['REPORT', '<query/>', { 'transfer-encoding': 'chunked' }],
  ['QUERY', 'a=1', {}]
] as const)('a replay repeats %s with its headers and the body "%s"', async ([verb, body, headers], { signal }) => {
  const sample = new RecentReadSampler(() => 0)
  const { ask, server } = await startListener({ program, sample })
  await ask(`${verb} /calendar`, { depth: '1', ...headers }, body)
  const target = { connect: () => Promise.resolve(connect((server.address() as AddressInfo).port, '127.0.0.1')) }
  const answer = await sample.reads()[0]!.send(target, signal)
  expect(JSON.parse(answer.body.toString())).toEqual([verb, '1', `${body.length}`, body])
})

test('the sample has no write, and no body above 16 KiB', async () => {
  const sample = new RecentReadSampler(() => 0)
  const { ask } = await startListener({ program, sample })
  for (const verb of ['POST', 'PROPPATCH', 'PUT']) await ask(`${verb} /calendar`, {}, 'a')
  await ask('REPORT /small', {}, 'a'.repeat(16_384))
  await ask('REPORT /large', {}, 'a'.repeat(16_385))
  expect(sample.reads().map(each => each.route)).toEqual(['REPORT /small'])
})
