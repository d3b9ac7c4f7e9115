import { acceptHarms, draftPromotion, type SourceVersionOptions } from '@instar/planner'
import { buildSchedule } from '../authoring/build-schedule.js'
import {
  assertSchedulesFeasible,
  createProposalFromDraft,
  listPlannedHarms,
  readAuthoringContext
} from '../authoring/build-upgrade.js'
import type { CliCommand } from '../command.js'
import { addReleaseOptions, addRepairOptions, type ReleaseOptions } from '../options/upgrade.js'
import { parseChannels, parseVersion } from '../options/values.js'
import { releaseUpgrade } from '../signing/release-upgrade.js'
import { addTicketOption, runWithLocalOrVisitorPeer, type TicketOptions } from '../signing/visitor-peer.js'

export function addPromoteCommand(program: CliCommand): void {
  const command = program
    .command('promote')
    .argument('<version>', 'the version whose code the channel gets', parseVersion)
    .argument('<channels>', 'the channel, several with commas between them, or "all"', parseChannels)
    .description(
      'Offers the signed code of a version to another channel, as a new version with its own schedule and waves. It takes the code from the peers, so you need no source. The peers of the channel run the migration steps that have not yet run on their data. The command refuses a version that has failed or is inconclusive, and asks for confirmation if the channel would lose the changes of one of its own releases. Otherwise the command works like instar release.'
    )
  addReleaseOptions(addTicketOption(addRepairOptions(command)))
    .examples('instar promote 7 stable --keys ./keys', 'instar promote 7 stable --from 8')
    .run(
      (io, version: number, channel: readonly string[], given: ReleaseOptions & SourceVersionOptions & TicketOptions) =>
        runWithLocalOrVisitorPeer(given, io, async options => {
          const view = await readAuthoringContext(options, io)
          const schedule = await buildSchedule(options.schedule, io)
          const draft = await draftPromotion(version, { ...options, channel, schedule, nowMs: io.now() }, view)
          await assertSchedulesFeasible(draft, view.trust)
          const accepted = acceptHarms(draft, listPlannedHarms(draft, view), options.accept)
          await releaseUpgrade(await createProposalFromDraft(accepted, view.trust), view, options, io)
        })
    )
}
