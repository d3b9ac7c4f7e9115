import * as z from 'zod'
import { omitUndefined } from '@instar/formats'
import { fromBase64 } from '../../schema/base64.js'
import { defineControlRoute, type ControlRoute } from '../route.js'
import { selectRulesKnownToCliRelease } from '../../settings/policy-rules.js'

const done = { done: true } as const
const callQuery = z.object({
  limit: z.coerce.number().int().min(1).max(10_000).default(100),
  peer: z.string().optional()
})

/** The routes for this peer's operator. The operator can override an upgrade's schedule, but not halts or limits. */
export const operatorRoutes: readonly ControlRoute[] = [
  defineControlRoute({
    method: 'POST',
    path: '/v1/approve',
    name: 'approve',
    summary:
      'Approve a version at this peer, or skip the wait for its schedule. The trust, health and limit checks still apply.',
    body: 'Approval',
    answer: 'Done',
    handle: (control, { body }) =>
      control
        .approve(body.version, { now: body.now ?? false, ...omitUndefined({ chainId: body.chainId }) })
        .then(() => done)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/hold',
    name: 'hold',
    summary: 'Hold a version or all versions: this peer does not upgrade until it is resumed, even after a deadline.',
    body: 'HoldTarget',
    answer: 'Done',
    handle: (control, { body }) => control.hold(body.version ?? 'all').then(() => done)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/resume',
    name: 'resume',
    summary: 'Release a hold, and retry the named version if it has failed at this peer.',
    body: 'HoldTarget',
    answer: 'Done',
    handle: (control, { body }) => control.resume(body.version ?? 'all').then(() => done)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/policy',
    name: 'policy',
    summary: 'The rules of the local policy, and where each comes from.',
    answer: 'Policy',
    handle: (control, { release }) => ({ rules: selectRulesKnownToCliRelease(release, control.policy()) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/policy',
    name: 'changePolicy',
    summary: 'Set rules of the local policy, or unset them. The change survives a restart.',
    body: 'PolicyChange',
    answer: 'Policy',
    handle: async (control, { body, release }) => ({
      rules: selectRulesKnownToCliRelease(release, await control.changePolicy(body))
    })
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/config',
    name: 'config',
    summary: "The names of the service's configuration values.",
    answer: 'ConfigReport',
    handle: control => control.config()
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/config',
    name: 'changeConfig',
    summary:
      'Set or remove configuration values of the service, and replace the host process. The running code must accept the values.',
    body: 'ConfigChange',
    answer: 'ConfigReport',
    handle: (control, { body }) => control.changeConfig(body)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/restart',
    name: 'restart',
    summary:
      'Begin the restart of one process, or of the service. The restart is complete when `GET /v1/config` has no `pending`.',
    body: 'Restart',
    answer: 'ConfigReport',
    handle: (control, { body }) => control.restart(body.process)
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/timers',
    name: 'timers',
    summary: 'The timers of the object, the next one first.',
    query: z.object({ limit: z.coerce.number().int().min(1).max(10_000).default(100) }),
    answer: 'TimerList',
    handle: async (control, { query }) => ({ timers: await control.timers(query.limit) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/clear-timers',
    name: 'clearTimers',
    summary: 'Remove one timer, or all timers of a version. Their commands do not run.',
    body: 'TimerTarget',
    answer: 'TimersCleared',
    handle: async (control, { body }) => ({ cleared: await control.clearTimers(body) })
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/outbox',
    name: 'queuedCalls',
    summary: 'The calls that the object has queued for other peers, the oldest one first.',
    query: callQuery,
    answer: 'QueuedCallList',
    handle: async (control, { query }) => ({ calls: await control.queuedCalls(query.limit, query.peer) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/clear-outbox',
    name: 'clearQueuedCalls',
    summary:
      'Remove queued calls by id, or all calls to one receiver. The response lists the calls, which are now dead letters.',
    body: 'QueuedCallTarget',
    answer: 'QueuedCallList',
    handle: async (control, { body }) => ({ calls: await control.clearQueuedCalls(body) })
  }),
  defineControlRoute({
    method: 'GET',
    path: '/v1/dead-letters',
    name: 'deadLetters',
    summary:
      'The dead letters, without their arguments: calls that the outbox no longer tries to deliver. Declined and removed calls come last.',
    query: callQuery,
    answer: 'DeadLetterList',
    handle: async (control, { query }) => ({ letters: await control.deadLetters(query.limit, query.peer) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/retry-dead-letters',
    name: 'retryDeadLetters',
    summary: 'Move dead letters to the end of the outbox. A call that may have run needs `evenIfRun`.',
    body: 'DeadLetterRetry',
    answer: 'DeadLettersRetried',
    handle: (control, { body }) => control.retryDeadLetters(body.target, body.evenIfRun ?? false)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/drop-dead-letters',
    name: 'dropDeadLetters',
    summary: 'Delete dead letters permanently. Dropping all of them also resets the count of discarded calls.',
    body: 'DeadLetterTarget',
    answer: 'DeadLetterList',
    handle: async (control, { body }) => ({ letters: await control.dropDeadLetters(body) })
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/roll-back',
    name: 'rollBack',
    summary: 'Roll back a version that is on trial at this peer, and hold it.',
    body: 'Trial',
    answer: 'Done',
    handle: (control, { body }) => control.rollBack(body.version).then(() => done)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/retire',
    name: 'retire',
    summary: 'Stop serving an old version and all older ones at this peer, even if callers still use them.',
    body: 'Retirement',
    answer: 'Done',
    handle: (control, { body }) => control.retire(body.version, body.dryRun).then(() => done)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/rehearsals',
    name: 'rehearse',
    summary:
      'Try the upgrade to a version on a copy of the state, while the peer serves calls. The response is sent when the rehearsal has ended. The rehearsal is cancelled if the caller disconnects.',
    body: 'RehearsalRequest',
    answer: 'Rehearsal',
    handle: (control, { body, signal }) => control.rehearse(body.version, signal)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/backups',
    name: 'copyForBackup',
    summary: 'Make a consistent copy of the peer in its data directory. The service restarts, while its calls wait.',
    answer: 'PeerCopy',
    handle: (control, { signal }) => control.copyForBackup(signal)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/gc',
    name: 'collectGarbage',
    summary:
      'Remove unused bundles, states and files immediately, without waiting until they are old enough. With `dryRun`, only list them.',
    body: 'GarbageRequest',
    answer: 'Garbage',
    handle: (control, { body, signal }) => control.collectGarbage({ dryRun: body.dryRun ?? false }, signal)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/certificates',
    name: 'submitCertificate',
    summary: 'Submit an admission certificate. If it is for another peer, this peer forwards it.',
    body: 'Certificate',
    answer: 'CertificateAnswer',
    handle: (control, { body }) => control.submitCertificate(fromBase64(body.certificate))
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/calls',
    name: 'call',
    summary: 'Call a method of an object in the network.',
    body: 'CallRequest',
    answer: 'CallAnswer',
    handle: (control, { body, signal }) => control.call(body, signal)
  }),
  defineControlRoute({
    method: 'POST',
    path: '/v1/stop',
    name: 'stop',
    summary: 'Stop the peer. The response starts immediately, and stays open until the peer process has exited.',
    answer: 'Done',
    untilEnded: true,
    handle: control => {
      control.stop()
      return done
    }
  })
]
