/** Word lists for test/wording.test.ts: non-standard words, their replacements, and the phrases in which they are legitimate. */

export type WordRule = {
  /** Words or phrases in lower case, separated by commas. */
  readonly avoid: string;
  readonly use: string;
  /** Legitimate phrases. Matched against lower-case words with single spaces, so `keep alive` also covers `keepAlive`. */
  readonly except?: RegExp;
};

const COMMON_RULES: readonly WordRule[] = [
  { avoid: "trouble, troubles, obstacle, obstacles, setback, setbacks", use: "error, fault, problem, validate" },
  { avoid: "wish, wishes, wished", use: "request, spec, options" },
  { avoid: "news", use: "report, update, change" },
  { avoid: "patience, patient", use: "timeout" },
  { avoid: "mend, mends, mended, mending", use: "fix, repair" },
  { avoid: "ailing, frail", use: "degraded, faulty" },
  { avoid: "judge, judges, judged, judging, judgement", use: "evaluate" },
  { avoid: "seat, seats, seated", use: "active quorum, register" },
  { avoid: "room, rooms", use: "space, capacity, subfolder", except: /server rooms?/ },
  { avoid: "processor, processors", use: "CPU" },
  { avoid: "computer, computers", use: "host" },
  { avoid: "rights", use: "permissions" },
  { avoid: "story, stories", use: "scenario" },
  { avoid: "played", use: "fake" },
  { avoid: "anew", use: "again, recreated" },
  { avoid: "call off, calls off, called off", use: "cancel" },
  { avoid: "third place", use: "witness site" },
];

/** For exported names and file names. */
export const NAME_RULES: readonly WordRule[] = [
  ...COMMON_RULES,
  { avoid: "say, says, said", use: "format, message" },
  { avoid: "keep, keeps, keeping, kept, keeper", use: "store, cache, retain, reconcile", except: /keep alive/ },
  { avoid: "ask, asks, asked, asking, question, questions", use: "request, query, confirmation" },
  { avoid: "answer, answers, answered, answering", use: "response, respond" },
  { avoid: "tell, tells, telling, told, teller", use: "report, notify, send" },
  { avoid: "hear, hears, heard", use: "receive, last seen" },
  { avoid: "figure, figures", use: "stats, metrics" },
  { avoid: "piece, pieces, stretch, stretches", use: "segment, interval" },
  { avoid: "lack, lacks", use: "missing, backlog, changed blocks" },
  { avoid: "talk, talker, dialogue", use: "session, protocol" },
  { avoid: "shown", use: "view" },
  { avoid: "visitor, visitors", use: "user" },
  { avoid: "brake, brakes", use: "throttle" },
  { avoid: "shelf, shelves", use: "store" },
];

/** For the prose of every page. */
export const PROSE_RULES: readonly WordRule[] = [
  ...COMMON_RULES,
  { avoid: "says", use: "reports, shows, states" },
  { avoid: "go on, goes on, going on, went on", use: "continue, resume" },
  { avoid: "stand still, stands still, standing still, stood still", use: "is paused" },
  { avoid: "see to, sees to", use: "check, fix" },
  { avoid: "change of sides, changes of sides, change sides, changes sides", use: "switchover" },
  { avoid: "figures", use: "metrics, results", except: /(published|measured|headline|performance) figures/ },
  { avoid: "a notice, the notice, one notice, each notice, the notices, of notices", use: "notification" },
  { avoid: "authority, authorities", use: "CA", except: /certificate authorit(y|ies)/ },
  { avoid: "serial line, serial lines", use: "serial console" },
  { avoid: "over the line, slow line, line between", use: "WAN link" },
];

const GUEST_PARTS =
  "os|operating systems?|agents?|kernels?|memory|ram|file ?systems?|clocks?|drivers?|images?|cpu|load";

/** The nouns of the source code. Only pages for developers may use them. */
export const CODE_NOUN_RULES: readonly WordRule[] = [
  {
    avoid: "guest, guests",
    use: "VM, or guest OS for the system inside it",
    except: new RegExp(`guest (${GUEST_PARTS})|(in|inside|within) (the |a )?guest|(linux|windows) guests?`),
  },
  {
    avoid: "machine, machines",
    use: "VM, host",
    except: /(virtual|state|q35) machines?|machine (types?|readable|checks?)/,
  },
  { avoid: "side, sides", use: "replica, primary, standby", except: /side by side|(server|client) side|side effects?/ },
  { avoid: "takeover, takeovers", use: "failover" },
  { avoid: "courier, couriers", use: "DR sender" },
  { avoid: "objective, objectives", use: "RPO, SLO", except: /(point|time|level) objectives?/ },
  { avoid: "screen, screens", use: "VNC console", except: /screen readers?|(full|blue|login) screen/ },
];
