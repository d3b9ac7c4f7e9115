// Fills the disk of a program, and cuts its power, in every phase of an upgrade and of a rollback. The program syncs each line before it
// answers, so no power cut may lose one. Its migration syncs nothing.

import { describeFullDisk } from './full-disk.js'
import { describePowerCuts, randomMoments } from './power-cut.js'
import { describeSharedFiles } from './shared-files.js'

const module = 'ledger/program-2'
const inUpgrade = ['rehearsing', 'waiting', 'preparing', 'draining', 'transforming', 'activating', 'trial', 'committed']
const inRollback = ['trial', 'rollingBack', 'rolledBack']
/** The peer stops, copies, migrates and starts a program within one phase. */
const during = (phase: string): string[] => [50, 100, 200, 300, 500].map(ms => `${phase} + ${ms} ms`)

describeFullDisk(module, inUpgrade)
describeFullDisk(module, inRollback, true)

const upgradeSteps = ['before:stage-transformed', 'before:running@2', 'after:trial@2', 'after:committed@2']
const rollbackSteps = ['after:rollingBack@2', 'before:running@1', 'after:rolledBack@2']
describePowerCuts('disk', module, [...inUpgrade, ...during('transforming'), ...upgradeSteps, ...randomMoments])
describePowerCuts('disk', module, [...inRollback, ...during('rollingBack'), ...rollbackSteps], true)
describeSharedFiles()
