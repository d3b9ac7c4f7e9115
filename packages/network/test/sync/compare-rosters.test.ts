import type { PeerAdmission } from '@instar/core'
import type { Announcement } from '@instar/formats'
import { expect, test } from 'vitest'
import type { AnnouncementService } from '../../src/overlay/announcements.js'
import {
  buildFailureReportsRequest,
  buildRosterCompareRequest,
  buildRosterCompareResponse,
  listRosterStamps,
  orderPeersForSampling
} from '../../src/sync/compare-rosters.js'
import { computeRosterDigest, rosterBucketsMax } from '../../src/sync/digest.js'
import {
  decodeSyncMessage,
  encodeSyncMessage,
  failureReportsPerRequestMax,
  type RosterCompareRequest
} from '../../src/sync/messages.js'

function peersOf(length: number, admission: PeerAdmission) {
  return Array.from({ length }, () => ({ admission }))
}

const certified = (name: string): PeerAdmission => ({
  by: 'certificate',
  class: name,
  groups: [],
  serial: '0',
  fromMs: 0,
  untilMs: 1
})

test('the sample for a newcomer has each peer once, and a small class near its beginning', () => {
  const small = peersOf(3, certified('Small'))
  const peers = [...peersOf(5000, certified('Large')), ...peersOf(5000, certified('Other')), ...small]
  const sample = orderPeersForSampling(peers, () => true)
  expect([sample.length, new Set(sample).size]).toEqual([peers.length, peers.length])
  expect(sample.slice(0, 43).filter(peer => small.includes(peer))).toHaveLength(3)
})

test('the sample begins with one peer of each class', () => {
  const peers = Array.from({ length: 100 }, (_, i) => peersOf(i + 1, certified(`Class${i}`))).flat()
  expect(
    new Set(
      orderPeersForSampling(peers, () => true)
        .slice(0, 100)
        .map(({ admission }) => admission)
    ).size
  ).toBe(100)
})

test('the sample has the live peers of a class before its silent ones', () => {
  const live = peersOf(30, certified('Large'))
  const sample = orderPeersForSampling([...peersOf(2000, certified('Large')), ...live], peer => live.includes(peer))
  expect(sample.slice(0, 30).every(peer => live.includes(peer))).toBe(true)
})

/** Returns 10,000 announcements with the sequence number `seq`. The first `failedCount` report a failure, and have the number 9. */
function createRoster(seq: number, failedCount: number, isJoining = false): AnnouncementService {
  const heard = Array.from({ length: 10_000 }, (_, index) => ({
    statement: {
      peer: `${index}`.padStart(52, 'x'),
      epoch: 1,
      seq: index < failedCount ? 9 : seq,
      versions: [{ version: 2, phase: index < failedCount ? 'failed' : 'waiting' }]
    },
    envelope: { length: 1600, index },
    admission: certified('Toy'),
    silentMs: 0,
    receivedAtMs: index
  }))
  return {
    listAll: () => (isJoining ? [] : heard),
    passedOn: () => heard,
    ownEnvelope: () => undefined,
    namedPeers: new Set(),
    isRelayable: () => true,
    isJoining: () => isJoining
  } as unknown as AnnouncementService
}

const ask = (asker: AnnouncementService, server: AnnouncementService): RosterCompareRequest =>
  buildRosterCompareRequest(asker, computeRosterDigest(listRosterStamps(server), rosterBucketsMax))!.request

/** Returns the indexes of the announcements in the response. */
function respond(server: AnnouncementService, request: RosterCompareRequest, sent?: WeakSet<Announcement>): number[] {
  const { announcements } = buildRosterCompareResponse(server, request, 'asker', sent)
  return announcements.map(each => (each as unknown as { index: number }).index)
}

test('the one missing failure report comes first among thousands of differences, and no known report comes', () => {
  const [asker, server] = [createRoster(1, 1000), createRoster(2, 1001)]
  const page = respond(server, ask(asker, server))
  expect([page[0], Math.min(...page), page.length]).toEqual([1000, 1000, 409])
  expect(respond(server, buildFailureReportsRequest(asker))).toEqual([1000])
})

test('a request without a list of reports gets the failure reports of all buckets, the newest first, and each only once', () => {
  const [server, sent] = [createRoster(2, 500), new WeakSet<Announcement>()]
  const pages = [1, 2, 3].map(() => respond(server, { type: 'compare', bucketCount: 9, buckets: [], known: [] }, sent))
  expect(pages.flat()).toEqual(Array.from({ length: 500 }, (_, i) => 499 - i))
})

test("failure reports do not fill a newcomer's sample", () => {
  const server = createRoster(1, 500)
  const page = respond(server, ask(createRoster(1, 0, true), server))
  expect(page).toHaveLength(409)
  // The expected number is 20.
  expect(page.filter(index => index < 500).length).toBeLessThan(60)
})

test.each([failureReportsPerRequestMax, failureReportsPerRequestMax + 1])(
  'the request of a peer with %i failure reports is a valid message',
  count => {
    const request = ask(createRoster(1, count), createRoster(2, count))
    expect(decodeSyncMessage(encodeSyncMessage(request))).toMatchObject({ verdict: 'accept' })
  }
)
