import type { Member } from "./types";

export const answers = (m: Member) => (m.status ?? "up") === "up";

/** A server that is behind answers, but takes no instances and counts for no quorum. */
export const works = (m: Member) => answers(m) && !m.behind;

const votes = (m: Member) => m.role === "leader" || m.role === "voter";

/** Returns how many more voters may fail. Below zero there is no quorum. */
export function spareVotes(all: Member[]): number {
  const voters = all.filter(votes);
  return voters.filter(works).length - Math.floor(voters.length / 2) - 1;
}
