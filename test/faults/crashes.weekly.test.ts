// Kills a single peer at each step of its life in turn, and its new host in each phase of an upgrade.

import { describeHostKills, describePeerKills, killPoints } from './crash-matrix.js'

for (const side of ['before', 'after'] as const)
  describePeerKills(side, ['joined', 'fetchBundle', 'switchHost', 'announce'], killPoints[side])

describeHostKills(['preparing', 'draining', 'transforming', 'activating', 'trial'])
