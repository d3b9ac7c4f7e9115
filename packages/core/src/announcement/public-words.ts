// Announcements reach strangers, and a reason can quote the output of a service, with passwords in it. So a peer publishes only its own
// words. A failure becomes one of a fixed list of kinds. Any other reason ends at its first colon, because quotations follow a colon.

import { defined } from '../primitives/defined.js'
import { reportsFailure, type AnnouncementContent } from './announcement.js'

/** Returns an announcement without any text that the service or its commands have produced. */
export function toPublicContent(content: AnnouncementContent): AnnouncementContent {
  const versions = content.versions.map(each => {
    const toPublic = reportsFailure(each) ? kindOfFailure : withoutQuotation
    const { reason, doubt } = each
    return { ...each, ...defined({ reason: reason && toPublic(reason), doubt: doubt && withoutQuotation(doubt) }) }
  })
  const updates = content.updates && {
    ...content.updates,
    versions: content.updates.versions.map(each => ({
      ...each,
      ...defined({ reason: each.reason && withoutQuotation(each.reason) })
    }))
  }
  return { ...content, versions, ...defined({ updates }) }
}

/** After these words, such as the name of a schedule, a colon is followed by more of Instar's own words. */
const ownLead =
  /(^\w+|(, and|, or) \w+|its rehearsal passed|not committed yet|is halted|in doubt|\(before|cannot run it now|are stale|…\w{8}\))$/

/** Cuts a sentence of Instar before the place at which it may quote a service's output. */
export function withoutQuotation(sentence: string): string {
  const parts = sentence.split(': ')
  const last = parts.findIndex((part, i) => !ownLead.test(part) && !/^…\w{8}\b/.test(parts[i + 1] ?? ''))
  return last === -1 ? sentence : parts.slice(0, last + 1).join(': ')
}

/** The first match counts. Without words of its own, a kind is the match itself, in which only figures vary. */
const kinds: ReadonlyArray<readonly [pattern: RegExp, words?: string]> = [
  [/^(it was halted|an operator requested a rollback|version \d+ (reverts|supersedes) it)/],
  [/its host process keeps crashing|it could not be committed|it crashed \d{1,3} times|it missed \d{1,3} probes/],
  [/[\d.]{1,5} % of its (outgoing )?calls failed/],
  [/The migration of/, 'its migration failed'],
  [/ended before it was ready/, 'its program ended before it was ready'],
  [/was not ready within/, 'its program was not ready in time'],
  [/could not be started|it does not start/, 'it does not start'],
  [/could not roll back/, 'the test of its rollback failed'],
  [/transform|mapping|writes the entry/, 'it could not convert the state'],
  [/cannot be loaded/, 'its code could not be loaded'],
  [/simulation object/, 'its simulation object failed'],
  [/rehearsal/, 'its rehearsal failed']
]

function kindOfFailure(reason: string): string {
  const [kind = 'it ended with an error'] = kinds.flatMap(([pattern, words]) => {
    const found = pattern.exec(reason)
    return found === null ? [] : (words ?? found[0])
  })
  return [kind, ...['the rollback failed', 'it needs a person'].filter(each => reason.includes(each))].join('; ')
}
