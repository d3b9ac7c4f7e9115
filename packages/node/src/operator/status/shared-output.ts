import { findTestCoverageOfRunningVersion, isLive, type PeerState, reportOpenLosses } from '@instar/core'
import { omitUndefined, reportsFailure } from '@instar/formats'
import type { PeerSupportDetails, SharedFailureOutput } from '@instar/network'
import type { WhyReport } from '../schema/why.js'
import type { MemberDetailsFetcher } from './member-details.js'

/** The maximum number of reasons in one response to a support member. */
const reasonsMax = 16

/**
 * Builds the failure details that this peer shares with support members. The details contain the full text of each reason that this peer
 * has announced. They also contain the last output lines of a failed program, or the errors that the service's class has thrown.
 */
export function buildSharedFailureOutput(
  state: Readonly<PeerState>,
  output: WhyReport['output'],
  exceptions: WhyReport['exceptions']
): SharedFailureOutput {
  const { announcedWithOutput, running } = state
  const { versions = [], updates, differences } = announcedWithOutput ?? {}
  const reasons = [...(updates?.versions ?? []), ...versions].flatMap(({ version, reason, doubt }) => {
    const text = doubt ?? reason
    return text === undefined ? [] : { version, text }
  })
  return {
    reasons: reasons.slice(0, reasonsMax),
    ...omitUndefined({
      differences: differences?.text,
      losses: reportOpenLosses(state),
      coverage: findTestCoverageOfRunningVersion(state)
    }),
    exceptions,
    ...(output !== undefined && output.version >= running && { output })
  }
}

/**
 * Completes the `instar why` report about another peer with the error output and test results that the peer shares. They are requested only
 * if that peer announces a problem or test results. If the error output is unavailable, the report says why.
 */
export async function withSharedFailureOutput(
  why: WhyReport,
  { roster }: Readonly<PeerState>,
  members: Pick<MemberDetailsFetcher, 'mayRead' | 'requestDetails'>
): Promise<WhyReport> {
  const entry = roster.get(why.peer)
  if (entry === undefined) return why
  const { announcement } = entry
  const listed = [...announcement.versions, ...(announcement.updates?.versions ?? [])]
  const hasProblem = listed.some(each => reportsFailure(each) || each.doubt !== undefined)
  if (!hasProblem && (announcement.differences ?? announcement.coverage) === undefined) return why
  const details = members.mayRead() ? await members.requestDetails(announcement, { isUp: isLive(entry) }) : undefined
  const shared = details?.shared
  if (shared === undefined) {
    if (!hasProblem) return why
    const noOutput = explainMissingOutput(members.mayRead(), details)
    return { ...why, summary: `${why.summary} ${noOutput}`, noOutput }
  }
  const versions = why.versions.map(each => ({
    ...each,
    summary: shared.reasons.find(({ version }) => version === each.version)?.text ?? each.summary
  }))
  const { output, exceptions, differences, losses, coverage } = shared
  return {
    ...why,
    versions,
    sharesOutput: true,
    ...omitUndefined({ output, exceptions, differences, losses, coverage })
  }
}

function explainMissingOutput(mayRead: boolean, details: PeerSupportDetails | undefined): string {
  const where = 'For the full error, run `instar why` at that peer'
  if (!mayRead) return `Only support members may read the output of other peers. ${where}.`
  if (details === undefined) return `That peer does not respond now. ${where}, or try again here when it is back.`
  // A peer sends its name to every member that it recognises as a support member. So if the name is missing, the other peer does not
  // recognise this peer as one.
  if (details.name === undefined)
    return `That peer does not know yet that this one is a support member. ${where}, or try again here later.`
  return `That peer does not share its output. ${where}, or restart it with --set shareOutput=true.`
}
