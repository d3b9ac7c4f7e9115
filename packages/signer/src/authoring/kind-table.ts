import type { JsonObject } from '../metadata/canonical.js'
import type { TrustState } from '../trust/state.js'
import type { ProposalChanges } from './proposal.js'
import type { BodyRules } from './register.js'
import { describeAdmission } from './descriptions/admission.js'
import { describeHalt } from './descriptions/halt.js'
import { describeRoot } from './descriptions/root.js'
import { describeTargets } from './descriptions/targets.js'
import { describeUpgrade } from './descriptions/upgrade.js'
import { admissionKind } from './kinds/admission.js'
import { haltKind } from './kinds/halt.js'
import { rootKind } from './kinds/root.js'
import { targetsKind } from './kinds/targets.js'
import { upgradeKind } from './kinds/upgrade.js'

type Kinds = {
  readonly [Kind in keyof ProposalChanges]: BodyRules<ProposalChanges[Kind]> & {
    readonly describe: (trusted: TrustState, change: ProposalChanges[Kind], body: JsonObject) => readonly string[]
  }
}

/** For each kind of proposal: the functions that parse it, build its document, and describe it. */
export const kinds: Kinds = {
  upgrade: { ...upgradeKind, describe: describeUpgrade },
  targets: { ...targetsKind, describe: describeTargets },
  root: { ...rootKind, describe: describeRoot },
  halt: { ...haltKind, describe: describeHalt },
  admission: { ...admissionKind, describe: describeAdmission }
}
