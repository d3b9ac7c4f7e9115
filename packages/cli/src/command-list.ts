import type { Command } from './command.js'

/** Imports the module of a command. The returned function adds the command to its parent. */
type Load = () => Promise<(parent: Command) => void>

type Entry = { readonly summary: string } & ({ readonly command: Load } | { readonly subcommands: readonly Load[] })

/** The subcommands of `instar`, in the order of the help text. */
export const commandList: Readonly<Record<string, Entry>> = {
  network: {
    summary: 'create and manage a network',
    subcommands: [
      async () => (await import('./commands/network-create.js')).addNetworkCreate,
      async () => (await import('./commands/network-show.js')).addNetworkShow,
      async () => (await import('./commands/network-refresh.js')).addNetworkRefresh,
      async () => (await import('./commands/network-rotate.js')).addNetworkRotate,
      async () => (await import('./commands/network-renew.js')).addNetworkRenew,
      async () => (await import('./commands/network-resolve.js')).addNetworkResolve,
      async () => (await import('./commands/network-policy.js')).addNetworkPolicy
    ]
  },
  release: {
    summary: 'build, sign and publish the next version, and follow its roll-out',
    command: async () => (await import('./commands/release.js')).addRelease
  },
  revert: {
    summary: 'take the newest release back at every peer',
    command: async () => (await import('./commands/revert.js')).addRevert
  },
  proposal: {
    summary: 'review, sign and publish proposals',
    subcommands: [
      async () => (await import('./commands/proposal.js')).addProposalShow,
      async () => (await import('./commands/proposal.js')).addProposalSign,
      async () => (await import('./commands/proposal.js')).addProposalDiscard,
      async () => (await import('./commands/proposal.js')).addProposalPublish
    ]
  },
  halt: { summary: 'stop an upgrade at every peer', command: async () => (await import('./commands/halt.js')).addHalt },
  resume: {
    summary: 'allow a halted version again',
    command: async () => (await import('./commands/halt.js')).addResume
  },
  admit: {
    summary: 'admit peers, so that they take part in upgrade decisions',
    command: async () => (await import('./commands/admit.js')).addAdmit
  },
  revoke: {
    summary: 'revoke peers, certificates or invitations',
    command: async () => (await import('./commands/revoke.js')).addRevoke
  },
  gone: {
    summary: 'declare peers gone, so that other peers stop waiting for them',
    command: async () => (await import('./commands/gone.js')).addGone
  },
  certificate: {
    summary: 'sign and deliver the certificates that admit peers',
    subcommands: [
      async () => (await import('./commands/certificate.js')).addCertificateAdd,
      async () => (await import('./commands/certificate.js')).addCertificateSign
    ]
  },
  group: {
    summary: 'manage replica groups',
    subcommands: [async () => (await import('./commands/group.js')).addGroupSet]
  },
  peer: {
    summary: 'start, stop and repair a peer',
    subcommands: [
      async () => (await import('./commands/peer-start.js')).addPeerStart,
      async () => (await import('./commands/peer-stop.js')).addPeerStop,
      async () => (await import('./commands/peer-reset.js')).addPeerReset,
      async () => (await import('./commands/peer-restore.js')).addPeerRestore
    ]
  },
  policy: {
    summary: 'limit when and how a peer upgrades',
    subcommands: [
      async () => (await import('./commands/policy.js')).addPolicyShow,
      async () => (await import('./commands/policy.js')).addPolicySet,
      async () => (await import('./commands/policy.js')).addPolicyUnset
    ]
  },
  config: {
    summary: "set the service's configuration and secrets at a peer",
    subcommands: [
      async () => (await import('./commands/config.js')).addConfigList,
      async () => (await import('./commands/config.js')).addConfigSet,
      async () => (await import('./commands/config.js')).addConfigImport,
      async () => (await import('./commands/config.js')).addConfigUnset
    ]
  },
  token: {
    summary: 'manage the access tokens of HTTP callers',
    subcommands: [
      async () => (await import('./commands/token.js')).addTokenCreate,
      async () => (await import('./commands/token.js')).addTokenList,
      async () => (await import('./commands/token.js')).addTokenRevoke
    ]
  },
  timer: {
    summary: 'list and remove the timers that the service has set',
    subcommands: [
      async () => (await import('./commands/timer.js')).addTimerList,
      async () => (await import('./commands/timer.js')).addTimerClear
    ]
  },
  outbox: {
    summary: 'list and remove the calls that the service has queued for other peers',
    subcommands: [
      async () => (await import('./commands/outbox.js')).addOutboxList,
      async () => (await import('./commands/outbox.js')).addOutboxClear
    ]
  },
  join: {
    summary: 'join a network with a new peer',
    command: async () => (await import('./commands/join.js')).addJoin
  },
  ticket: {
    summary: 'print a ticket that lets another peer join',
    command: async () => (await import('./commands/ticket.js')).addTicket
  },
  status: {
    summary: 'show a peer, its versions and the other peers',
    command: async () => (await import('./commands/status.js')).addStatus
  },
  why: {
    summary: 'explain why a peer does not upgrade',
    command: async () => (await import('./commands/why.js')).addWhy
  },
  log: {
    summary: 'print the log or the audit log of a peer',
    command: async () => (await import('./commands/log.js')).addLog
  },
  gc: {
    summary: 'delete unused code and old states of a peer',
    command: async () => (await import('./commands/gc.js')).addGc
  },
  call: { summary: 'call a method of an object', command: async () => (await import('./commands/call.js')).addCall },
  upgrade: {
    summary: 'build and test upgrades, and control them at a peer',
    subcommands: [
      async () => (await import('./commands/upgrade-new.js')).addUpgradeNew,
      async () => (await import('./commands/upgrade-check.js')).addUpgradeCheck,
      async () => (await import('./commands/upgrade-build.js')).addUpgradeBuild,
      async () => (await import('./commands/upgrade-patch.js')).addUpgradePatch,
      async () => (await import('./commands/upgrade-plan.js')).addUpgradePlan,
      async () => (await import('./commands/upgrade-verify.js')).addUpgradeVerify,
      async () => (await import('./commands/upgrade-status.js')).addUpgradeStatus,
      async () => (await import('./commands/upgrade-rehearse.js')).addUpgradeRehearse,
      async () => (await import('./commands/upgrade-approve.js')).addUpgradeApprove,
      async () => (await import('./commands/upgrade-hold.js')).addUpgradeHold,
      async () => (await import('./commands/upgrade-back.js')).addUpgradeBack
    ]
  },
  bundle: {
    summary: 'carry upgrades to offline peers in one file',
    subcommands: [
      async () => (await import('./commands/bundle-export.js')).addBundleExport,
      async () => (await import('./commands/bundle-import.js')).addBundleImport
    ]
  },
  mirror: {
    summary: 'publish upgrades on a static web server, and read them from there',
    subcommands: [
      async () => (await import('./commands/mirror-export.js')).addMirrorExport,
      async () => (await import('./commands/mirror-import.js')).addMirrorImport
    ]
  },
  keys: {
    summary: 'create and manage signing keys',
    subcommands: [
      async () => (await import('./commands/keys-create.js')).addKeysCreate,
      async () => (await import('./commands/keys-list.js')).addKeysList,
      async () => (await import('./commands/keys-import.js')).addKeysImport,
      async () => (await import('./commands/keys-export-public.js')).addKeysExportPublic
    ]
  }
}
