//! The form that asks how an ambiguous list should be interpreted.

use maud::{Markup, html};
use refrain_formats::labels::pluralize;
use refrain_lists::{DateOrder, Effect, Mapping, Part, Question, Rule, parse_condition};

use crate::{
    console::components::{capitalize, with_code_spans},
    fields::Fields,
};

/// Renders `question` as inputs of the upload form. `mapping` contains the earlier answers.
pub fn render(question: &Question, mapping: &Mapping) -> Markup {
    let choice = |kind: &str, name: &str, value: &str, label: Markup| {
        html! { label.tick { input type=(kind) name=(name) value=(value); span { (label) } } }
    };
    let all_rows = choice(
        "checkbox",
        "all_rows",
        "on",
        html! { "Everyone in the file has opted out" },
    );
    let ignore = |column: &str, label: &str| {
        choice(
            "checkbox",
            "answer_column",
            &format!("ignore={column}"),
            html! { (label) },
        )
    };
    html! {
        div.notice.bad role="alert" {
            p { "Nothing has changed. " (with_code_spans(&capitalize(&question.summary()))) "." }
        }
        fieldset data-question {
            (answers(mapping))
            @match question {
                Question::Rows { column, values, .. } => {
                    legend { "Select the values that mean an opt-out" }
                    @for count in values {
                        label.tick {
                            input type="checkbox" name="answer_value" checked[count.effect == Effect::OptedOut]
                                value=(format!("{column}={}", count.as_argument()));
                            span { (with_code_spans(&count.label())) " (" (pluralize(count.rows, "row")) ")" }
                        }
                    }
                    p.soft { "Alternatively:" }
                    (all_rows) (ignore(column, "This column is unrelated to opt-outs"))
                }
                Question::Channel { column, channels } => {
                    legend { "How should those rows be treated?" }
                    (choice("checkbox", "answer_condition", &format!("{column}={}", channels.join(",")), html! { "Skip them" }))
                    (ignore(column, "Import them too"))
                }
                Question::Purpose { .. } => {
                    legend { "Choose another purpose, enter a mapping under Options, or confirm:" }
                    (all_rows)
                }
                Question::Person { kind, columns } => {
                    legend { "Select the columns that identify the person who opted out" }
                    @for column in columns {
                        (choice("checkbox", "answer_column", &format!("{kind}={column}"), html! { code { (column) } }))
                    }
                }
                Question::DateOrder { .. } => {
                    legend { "What does 03/04/2026 mean in this file?" }
                    (choice("radio", "date_format", "day-first", html! { "3 April 2026" }))
                    (choice("radio", "date_format", "month-first", html! { "March 4, 2026" }))
                }
                Question::Dates { column } => {
                    legend { "Convert the dates to the form 2026-03-02, or confirm:" }
                    (ignore(column, "Import without dates, which overrides any newer consent"))
                }
                Question::Part { part, names } => {
                    legend { "Select the " (part.noun()) }
                    @for name in names { (choice("radio", part.key(), name, html! { code { (name) } })) }
                }
            }
            div.acts { button type="submit" name="what" value="preview" { "Continue" } }
            noscript { p { "Without JavaScript, go back and enter your answer as a mapping under Options." } }
        }
    }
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
    if fields.has("date_format") {
        mapping.date_format = Some(DateOrder::try_from(fields.get("date_format").to_owned())?);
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
