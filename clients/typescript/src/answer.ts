/** The cluster's response to a check. */
export interface Answer {
  decision: "allow" | "deny";
  /** The reason for the decision, such as `default_allow` or `opted_out`. */
  reason: string;
  revision: number;
  /** Proves the check in a processing report. */
  decisionId: string;
  evaluatedAt: string;
  eventId?: string;
  stamp?: string;
  overrideId?: string;
  refusedPart?: string;
  warnings?: IdentifierWarning[];
}

/**
 * A likely mistake in an identifier, because of which an opt-out may be missed. The reason
 * `GROUP_UNCHANGED` is only informational: a write applied to the person and not to their group.
 */
export interface IdentifierWarning {
  /** A stable code, such as `TYPE_UNKNOWN`. */
  reason: string;
  identifierType: string;
  /** The known type that was probably meant, if any. */
  nearestType?: string;
  message: string;
}
