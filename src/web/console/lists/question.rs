//! The form that asks how an ambiguous list should be interpreted.

use maud::{Markup, html};
use refrain_formats::labels::pluralize;
use refrain_lists::{
    Cause, DateOrder, Mapping, OtherChannels, Part, Question, RowEffect, Rule, UncheckedColumn,
    parse_condition,
};

use crate::{
    console::components::{capitalize, with_code_spans},
    fields::Fields,
};

/// Renders `questions` as inputs of the upload form. `mapping` contains the earlier answers.
pub fn render(questions: &[Question], mapping: &Mapping) -> Markup {
    let count = match questions.len() {
        1 => "a question".to_owned(),
        count => format!("{count} questions"),
    };
    html! {
        div.notice.bad role="alert" { p { "Nothing has changed. The file raises " (count) "." } }
        (inputs(questions, mapping))
    }
}

/// Renders `questions` and the button that submits the answers.
pub fn inputs(questions: &[Question], mapping: &Mapping) -> Markup {
    html! {
        (answers(mapping))
        @for question in questions {
            fieldset data-question {
                legend { (with_code_spans(&capitalize(&summary(question)))) "." }
                (choices(question))
            }
        }
        div.acts { button type="submit" name="what" value="preview" { "Continue" } }
        noscript { p { "Without JavaScript, go back and enter your answer under Options." } }
    }
}

/// Asks for confirmation before all `rows` of a file are opted out. The answer is the count, so
/// that it does not apply to a file of another length.
pub fn whole_file(rows: u64, purposes: &Markup, mapping: &Mapping) -> Markup {
    let count = pluralize(rows, "row");
    html! {
        (answers(mapping))
        div.notice.warning role="alert" {
            p { strong { "Opt out everyone in this file?" } }
            p {
                "All " (count) " will be opted out of " (purposes) ". Confirm only if the file \
                 has no subscribers, because undoing an import needs a second person. Nothing has \
                 changed yet."
            }
        }
        div.acts { button type="submit" name="confirmed" value=(rows) { "Opt out all " (count) } }
        noscript { p {
            "Without JavaScript, go back, enter " (rows) " under Confirmed rows and import again."
        } }
    }
}

/// Warns about the columns that a scrub did not check, and offers to check them.
pub fn unchecked_columns(columns: &[UncheckedColumn]) -> Markup {
    html! {
        @for column in columns {
            div.notice.warning[!column.is_third_party] role="status" {
                p { (with_code_spans(&capitalize(&column.to_string()))) "." }
                (typed(column.kind, &column.name, &html! { "Check as " code { (column.kind) } }))
            }
        }
        @if !columns.is_empty() { p { button type="submit" { "Check again" } } }
    }
}

/// Like [`Question::summary`], but without the purpose's code name.
fn summary(question: &Question) -> String {
    match question {
        Question::Purpose { export, .. } => {
            Question::Purpose { export: export.clone(), purpose: "the selected purpose".to_owned() }
                .summary()
        }
        question => question.summary(),
    }
}

fn choice(kind: &str, name: &str, value: &str, label: &Markup) -> Markup {
    html! { label.tick { input type=(kind) name=(name) value=(value); span { (label) } } }
}

/// Renders a checkbox that sets the type of a column.
fn typed(kind: &str, column: &str, label: &Markup) -> Markup {
    choice("checkbox", "answer_column", &format!("{kind}={column}"), label)
}

fn choices(question: &Question) -> Markup {
    let all_rows =
        choice("checkbox", "all_rows", "on", &html! { "Everyone in the file has opted out" });
    let ignore = |column: &str, label: &str| typed("ignore", column, &html! { (label) });
    html! {
        @match question {
            Question::Rows { cause, column, values, .. } => {
                @let is_known = matches!(cause, Cause::UnknownValue | Cause::NewValue);
                p.soft { "Select the values that mean an opt-out:" }
                @for count in values {
                    label.tick {
                        input type="checkbox" name="answer_value"
                            checked[is_known && count.effect == RowEffect::OptedOut]
                            value=(format!("{column}={}", count.as_argument()));
                        span {
                            (with_code_spans(&count.label()))
                            @if count.rows > 0 { " (" (pluralize(count.rows, "row")) ")" }
                        }
                    }
                }
                @if !question.has_subscribers() && *cause != Cause::NewValue {
                    p.soft { "Alternatively:" }
                    @if *cause != Cause::Conflict { (all_rows) }
                    (ignore(column, "This column is unrelated to opt-outs"))
                }
            }
            Question::Channel { column, channels } => {
                @let condition = format!("{column}={}", channels.join(","));
                (choice("checkbox", "answer_condition", &condition, &html! { "Skip those rows" }))
                (ignore(column, "Import them too"))
            }
            Question::Purpose { .. } => {
                p.soft { "Choose another purpose, enter a mapping under Options, or confirm:" }
                (all_rows)
            }
            Question::Person { kind, columns } => {
                p.soft { "Select the columns that identify the person who opted out:" }
                @for column in columns { (typed(kind, column, &html! { code { (column) } })) }
            }
            Question::MissingPhone { columns, .. } => {
                @for column in columns {
                    (typed("phone", column, &html! { "Read phone numbers from " code { (column) } }))
                    (typed("ignore", column, &html! { "Ignore " code { (column) } }))
                }
                @if columns.is_empty() {
                    p.soft { "Choose another purpose, or name an identifier column under Options." }
                } @else { (country_input("Country of numbers without a country code")) }
            }
            Question::UnreadIdentifiers { kind, column } => {
                (typed(kind, column, &html! { "They belong to the same people; opt them out too" }))
                (ignore(column, "Ignore this column"))
            }
            Question::Country => (country_input("Country of these numbers")),
            Question::UnreadDates { columns, can_ignore } => {
                p.soft { "Select the column with the time of each opt-out. Without one, an old \
                    opt-out can revoke a newer consent, and a new one can be missed." }
                @for column in columns {
                    input type="hidden" name="date_column" value=(column);
                    (choice("radio", "time_column", column, &html! { code { (column) } }))
                }
                @if *can_ignore { (choice("radio", "time_column", "", &html! { "None of these" })) }
            }
            Question::SeveralChannels { .. } => {
                p.soft { "Import the file once for each purpose, such as email and then texts." }
            }
            Question::OtherChannels { .. } => {
                p.soft { "Opt such rows out of:" }
                (choice("radio", "other_channels", "keep", &html! { "Only their own channels" }))
                (choice("radio", "other_channels", "opt-out", &html! { "Every channel" }))
            }
            Question::DateOrder { .. } => {
                p.soft { "What does 03/04/2026 mean in this file?" }
                (choice("radio", "date_format", "day-first", &html! { "3 April 2026" }))
                (choice("radio", "date_format", "month-first", &html! { "March 4, 2026" }))
            }
            Question::Dates { can_ignore: false, .. } => {
                p.soft { "Convert the dates to the form 2026-03-02." }
            }
            Question::Dates { column, .. } => {
                p.soft { "Convert the dates to the form 2026-03-02, or confirm:" }
                (ignore(column, "Import without dates, which overrides any newer consent"))
            }
            Question::Part { part, names } => {
                @for name in names {
                    (choice("radio", part.key(), name, &html! { code { (name) } }))
                }
            }
        }
    }
}

fn country_input(label: &str) -> Markup {
    html! { label { (label) small { "For example, US or DE." } input name="answer_country"; } }
}

/// Renders the hidden input that carries `mapping` to the form's next submission.
pub fn answers(mapping: &Mapping) -> Markup {
    html! { input type="hidden" name="answered" value=(mapping.to_string()); }
}

/// Adds the answers in a submitted form to `mapping`.
pub fn apply_answers(fields: &Fields, mapping: &mut Mapping) -> Result<(), &'static str> {
    for answer in fields.all("answer_column") {
        let (kind, name) = answer.split_once('=').ok_or("the form is invalid")?;
        mapping.set_column(name, kind);
    }
    for answer in fields.all("answer_condition") {
        mapping.only_if.extend([parse_condition(&answer)?]);
    }
    let values = fields.all("answer_value");
    let rules = values.iter().map(|answer| Rule::opted_out_if(answer));
    mapping.set_rules(rules.collect::<Result<_, _>>()?);
    match fields.pairs().find(|(key, _)| *key == "time_column") {
        Some((_, "")) => {
            for column in fields.all("date_column") {
                mapping.set_column(&column, "ignore");
            }
        }
        Some((_, column)) => mapping.time_column = Some(column.to_owned()),
        None => {}
    }
    if fields.has("date_format") {
        mapping.date_format = Some(DateOrder::try_from(fields.get("date_format").to_owned())?);
    }
    if fields.has("other_channels") {
        mapping.other_channels = Some(OtherChannels::parse(fields.get("other_channels"))?);
    }
    for (part, selected) in [
        (Part::Member, &mut mapping.member),
        (Part::Sheet, &mut mapping.sheet),
        (Part::JsonPath, &mut mapping.json_path),
    ] {
        if let Some((_, name)) = fields.pairs().find(|(key, _)| *key == part.key()) {
            *selected = Some(name.to_owned());
        }
    }
    Ok(())
}
