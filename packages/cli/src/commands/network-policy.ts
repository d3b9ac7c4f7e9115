import { Argument } from 'commander'
import type { SignAndPublishOptions } from '../authoring/sign-and-publish.js'
import { addAdmissionOptions, changeAdmission } from '../authoring/change-admission.js'
import type { Command } from '../command.js'

/** The warning that commands show about the `open` admission policy. */
export const openWords =
  'In an open network, anyone who runs two peers can stop upgrades or disturb their order, but cannot start any.'

export function addNetworkPolicy(network: Command): void {
  const command = network
    .command('policy')
    .addArgument(
      new Argument('<policy>', 'which peers take part in upgrade decisions').choices(['open', 'certificate'])
    )
    .summary('choose which peers take part in upgrade decisions')
    .description(
      `Chooses which peers can influence upgrade decisions, for example by reporting a failure. With the policy "certificate" (the default), only admitted peers have this influence; other peers may still connect and make calls. With the policy "open", all peers have this influence. ${openWords} Before you change the policy from "open" to "certificate", admit the existing peers with instar admit --all. The command signs and publishes the next admission document.`
    )
    .examples('instar network policy certificate --keys ./keys')
    .run(async (io, policy: 'open' | 'certificate', options: SignAndPublishOptions) => {
      await changeAdmission(() => ({ policy }), options, io)
    })
  addAdmissionOptions(command, 'policy.json')
}
