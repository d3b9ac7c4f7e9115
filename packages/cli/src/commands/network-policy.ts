import { Argument, type Command } from 'commander'
import type { SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import { addAdmissionOptions, changeAdmission } from '../authoring/change-admission.js'
import type { Io } from '../io.js'

/** The warning that commands show about the `open` admission policy. */
export const openWords =
  'Under the policy open, every peer that connects counts. Anyone who runs two peers can then stop upgrades, but cannot start any.'

export function addNetworkPolicy(network: Command, io: Io): void {
  const command = network
    .command('policy')
    .addArgument(new Argument('<policy>', 'which peers count').choices(['open', 'certificate']))
    .summary('choose which peers count: admitted ones or all')
    .description(
      `Chooses whose announcements count when peers decide about an upgrade. Under the policy certificate, which is the default, only admitted peers count; others may still connect and make calls. ${openWords} Before you change an open network to certificate, admit its peers with instar admit --all. The command signs and publishes the next admission document.`
    )
    .addHelpText('after', '\nExample:\n  $ instar network policy certificate --keys ./keys')
    .action(async (policy: 'open' | 'certificate', options: SignAndPublishOptions) => {
      await changeAdmission(() => ({ policy }), options, io)
    })
  addAdmissionOptions(command, 'policy.json')
}
